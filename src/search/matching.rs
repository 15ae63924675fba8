//! Decides a query on its candidates, and scores them, a window at a time.
//!
//! Each node of the query is visited once for a window. A lookup reads its postings there, and an
//! operator combines masks. So the work follows the postings, and not candidates times nodes. Scores are
//! added in the order of the query, so they do not depend on the documents' numbers or on the sources.

use super::candidates::{Candidates, Source};
use super::documents::Document;
use super::index::Snapshot;
use super::meter::Meter;
use super::operand::{Operand, PLACE_WORK, Tally, Window};
use super::options::Plan;
use super::positions::Positions;
use super::query::{Lookup, Node, Operator, Proximity};
use super::records::{Need, RecordReader};
use super::scoring::Scoring;
use super::sets::{Mask, WINDOW_SLOTS, number_at};
use raftkv_json::Pace;

const NODE_WORK: usize = 60;
const CURSOR_WORK: usize = 20;
const NOTES_PER_STEP: usize = 2048;
/// So many records are on their way from memory while one is read.
const WARMED_RECORDS: usize = 4;

/// A node's place in the tree of its query.
#[derive(Clone, Copy, Default)]
struct Link {
    /// The first node of its subtree.
    start: usize,
    /// The node whose operand it is, unless it is the first operand there.
    joins: Option<usize>,
    /// Its score is needed.
    is_scored: bool,
}

fn operand_count(node: &Node) -> usize {
    match node.operator {
        Operator::And { operands, .. } | Operator::Or { operands } => operands,
        Operator::Not | Operator::Optional => 1,
        _ => 0,
    }
}

/// The node whose operands' distance lowers a score: the root, or what that only makes optional.
fn spread_node(nodes: &[Node]) -> usize {
    let is_plain = |node: &Node| !matches!(node.operator, Operator::Optional);
    nodes.iter().rposition(is_plain).expect("an optional node has an operand")
}

fn links_of(nodes: &[Node], needs_scores: bool) -> Vec<Link> {
    let (mut links, mut stack) = (Vec::<Link>::new(), Vec::<usize>::new());
    for (at, node) in nodes.iter().enumerate() {
        let first = stack.len() - operand_count(node);
        let start = stack.get(first).map_or(at, |it| links[*it].start);
        stack.drain(first..).skip(1).for_each(|operand| links[operand].joins = Some(at));
        stack.push(at);
        links.push(Link { start, ..Link::default() });
    }
    // The nodes from this one on are below a negation.
    let mut negated = nodes.len();
    for (at, node) in nodes.iter().enumerate().rev() {
        links[at].is_scored = needs_scores && at < negated;
        if matches!(node.operator, Operator::Not) {
            negated = negated.min(links[at].start);
        }
    }
    links
}

pub(super) struct Matcher<'a> {
    plan: &'a Plan,
    snapshot: &'a Snapshot,
    meter: &'a Meter,
    scoring: Scoring,
    /// Otherwise every score is 0.
    needs_scores: bool,
    /// Scores fall with the distance between the operands of [`spread_node`]. As in Redis, those of the
    /// nearest vectors do not.
    minds_distance: bool,
    candidates: Candidates,
    /// For each node.
    links: Vec<Link>,
    sources: Vec<Source<'a>>,
    /// The matches of each node, if the query needs positions.
    node_matches: Vec<Mask>,
    next_window: usize,
    window: Window,
    /// The first `depth` are in use. An operand joins the one before it at once, so they are few.
    stack: Vec<Operand>,
    depth: usize,
    records: RecordReader<'a>,
    positions: Positions,
    /// The operands whose positions are being read, from the last to the first.
    operands: Vec<usize>,
}

impl<'a> Matcher<'a> {
    pub async fn new(
        plan: &'a Plan,
        snapshot: &'a Snapshot,
        needs_scores: bool,
        meter: &'a Meter,
    ) -> Self {
        let (nodes, scoring) = (&plan.query.nodes, Scoring::new(plan.scorer, snapshot));
        let links = links_of(nodes, needs_scores);
        let is_scored = |at: usize| links[at].is_scored;
        let (candidates, sources) =
            Candidates::find(plan, snapshot, scoring, &is_scored, meter).await;
        let minds_distance = needs_scores
            && scoring.minds_distance()
            && plan.query.nearest.is_none()
            && operand_count(&nodes[spread_node(nodes)]) > 1;
        let has_proximity = nodes.iter().any(
            |node| matches!(node.operator, Operator::And { proximity, .. } if proximity.is_set()),
        );
        let kept_masks = if minds_distance || has_proximity { nodes.len() } else { 0 };
        meter.hold(kept_masks * size_of::<Mask>());
        Matcher {
            plan,
            snapshot,
            meter,
            scoring,
            needs_scores,
            minds_distance,
            candidates,
            links,
            sources,
            node_matches: vec![Mask::default(); kept_masks],
            next_window: 0,
            window: Window::default(),
            stack: Vec::new(),
            depth: 0,
            records: RecordReader::new(snapshot, scoring, meter),
            positions: Positions::default(),
            operands: Vec::new(),
        }
    }

    /// At least as many as the hits.
    pub fn candidates(&self) -> usize {
        self.candidates.len
    }

    /// The next window that has candidates, and the places of its hits.
    pub async fn next_window(&mut self) -> Result<Option<(usize, Mask)>, String> {
        while let Some((index, wanted)) =
            self.candidates.window_from(self.next_window, self.snapshot)
        {
            self.next_window = index + 1;
            self.meter.spend(NODE_WORK).await;
            if self.window.begin(index, wanted) {
                self.depth = 0;
                for at in 0..self.links.len() {
                    self.decide(at).await?;
                    self.meter.spend(NODE_WORK + self.pass_on(at)).await;
                }
                return Ok(Some((index, self.stack[0].matches)));
            }
        }
        Ok(None)
    }

    /// No less than the score of a hit of the present window. It takes no work.
    #[inline]
    pub fn score_bound(&self, place: usize, document: &Document) -> f64 {
        let score = self.scoring.total(self.stack[0].scores[place], 1, document);
        if self.minds_distance && score < 0.0 { 0.0 } else { score }
    }

    /// The score of a hit of the present window.
    pub async fn score(&mut self, place: usize) -> Result<f64, String> {
        if !self.needs_scores {
            return Ok(0.0);
        }
        let mut distance = 1;
        if self.minds_distance {
            self.read_positions(spread_node(&self.plan.query.nodes), place).await?;
            distance = self.positions.distance(self.meter).await;
        }
        Ok(self.scoring.total(self.stack[0].scores[place], distance, self.document(place)))
    }

    fn document(&self, place: usize) -> &'a Document {
        self.snapshot.documents.at(number_at(self.window.index, place))
    }

    fn push(&mut self) {
        if self.depth == self.stack.len() {
            let scores = vec![0.0; if self.needs_scores { WINDOW_SLOTS } else { 0 }];
            self.meter.hold(size_of::<Operand>() + size_of_val(&scores[..]));
            self.stack.push(Operand { scores, ..Operand::default() });
        }
        self.stack[self.depth].matches = Mask::default();
        self.depth += 1;
    }

    /// Leaves the node's matches and scores on top of the stack.
    async fn decide(&mut self, at: usize) -> Result<(), String> {
        let (query, is_scored) = (&self.plan.query, self.links[at].is_scored);
        if operand_count(&query.nodes[at]) == 0 {
            self.push();
        }
        let (top, wanted) = (self.depth - 1, &self.window.wanted);
        // These match with a score of 0.
        let unscored = match &query.nodes[at].operator {
            Operator::Nothing | Operator::Or { .. } => return Ok(()),
            Operator::And { proximity, .. } => return self.keep_near(at, *proximity).await,
            Operator::Lookup(lookup) => {
                self.look_up(at, lookup).await;
                return Ok(());
            }
            Operator::All if is_scored && query.nearest.is_none() => {
                let work = self.window.prepare_scores(&self.snapshot.documents, &self.scoring);
                let (window, all) = (&self.window, &mut self.stack[top]);
                all.matches = window.wanted;
                for place in window.wanted.places() {
                    all.scores[place] = self.scoring.term(1.0, 1, window.damping(place));
                }
                self.meter.spend(work + PLACE_WORK * window.len).await;
                return Ok(());
            }
            Operator::All => *wanted,
            Operator::Optional => wanted.without(&self.stack[top].matches),
            Operator::Not => wanted.without(&std::mem::take(&mut self.stack[top].matches)),
            Operator::Within(distance) => {
                let distance = &query.distances[*distance];
                distance
                    .within(self.window.index, wanted, &self.snapshot.documents, self.meter)
                    .await
            }
        };
        let operand = &mut self.stack[top];
        operand.matches = operand.matches.or(&unscored);
        if is_scored {
            operand.set_scores(&unscored, 0.0);
            self.meter.spend(self.window.len).await;
        }
        Ok(())
    }

    /// Gives a node's result to its parent. Returns the work.
    fn pass_on(&mut self, at: usize) -> usize {
        let (nodes, Link { joins, is_scored, .. }) = (&self.plan.query.nodes, self.links[at]);
        let (own, before) = self.stack[..self.depth].split_last_mut().expect("it has a result");
        let mut work = 0;
        if let Some(kept) = self.node_matches.get_mut(at) {
            *kept = own.matches;
        }
        if is_scored && nodes[at].weight != 1.0 {
            own.weigh(nodes[at].weight);
            work += self.window.len;
        }
        if let Some((parent, all)) = joins.zip(before.last_mut()) {
            self.depth -= 1;
            work += match nodes[parent].operator {
                Operator::And { .. } => all.intersect(own, is_scored),
                _ => all.unite(own, is_scored.then_some(&self.scoring)),
            };
        }
        work
    }

    async fn look_up(&mut self, at: usize, lookup: &Lookup) {
        let (is_scored, fixed_score) =
            (self.links[at].is_scored, lookup.fixed_score(&self.scoring));
        let scoring = (is_scored && fixed_score.is_none()).then_some(self.scoring);
        let mut work = lookup.text_fields.as_ref().map_or(0, |it| it.len());
        if scoring.is_some() {
            work += self.window.prepare_scores(&self.snapshot.documents, &self.scoring);
        }
        self.meter.spend(work).await;
        let (window, operand) = (&self.window, &mut self.stack[self.depth - 1]);
        let fields = self.snapshot.schema.field_bits.filter(&lookup.text_fields);
        let mut tally = Tally { window, operand, fields, scoring, unsure: Mask::default() };
        match &mut self.sources[at] {
            Source::Records => tally.unsure = window.wanted,
            Source::Cursors(cursors) => {
                for (cursor, rarity) in cursors {
                    while let Some(run) = cursor.next_among(&window.numbers) {
                        self.meter.spend(CURSOR_WORK + tally.add_run(run, *rarity)).await;
                    }
                    self.meter.spend(CURSOR_WORK).await;
                }
            }
            Source::Gathered(gathered) => {
                if let Some(marked) = gathered.marked_in(window.index) {
                    tally.operand.matches = marked.and(&window.wanted);
                }
                let notes = gathered.take_window(window.index);
                for start in notes.clone().step_by(NOTES_PER_STEP) {
                    let part = start..notes.end.min(start + NOTES_PER_STEP);
                    for (note, rarity) in gathered.notes(part.clone()) {
                        tally.add(note.number, note.summary, rarity);
                    }
                    self.meter.spend(PLACE_WORK * part.len()).await;
                }
            }
        }
        let Tally { operand, unsure, .. } = tally;
        if let Some(score) = fixed_score.filter(|_| is_scored) {
            operand.set_scores(&{ operand.matches }, score);
        }
        if unsure.is_empty() {
            return;
        }
        for place in unsure.places() {
            let document = self.snapshot.documents.at(number_at(window.index, place));
            let need = if is_scored { Need::Score } else { Need::Nothing };
            if let Some(score) = self.records.look_up(lookup, document, need).await {
                operand.matches.add(place);
                operand.scores.get_mut(place).into_iter().for_each(|it| *it = score);
            }
        }
    }

    /// Takes from an intersection the matches whose words lie too far apart.
    async fn keep_near(&mut self, at: usize, proximity: Proximity) -> Result<(), String> {
        if !proximity.is_set() || self.snapshot.schema.definition.no_offsets {
            return Ok(());
        }
        let matches = self.stack[self.depth - 1].matches;
        let (documents, index) = (&self.snapshot.documents, self.window.index);
        matches.places().for_each(|place| documents.warm(number_at(index, place)));
        let mut ahead = matches.places().map(|place| &documents.at(number_at(index, place)).record);
        ahead.by_ref().take(WARMED_RECORDS).for_each(|record| record.warm());
        for place in matches.places() {
            ahead.next().into_iter().for_each(|record| record.warm());
            self.read_positions(at, place).await?;
            if !self.positions.are_near(proximity, self.meter).await {
                self.stack[self.depth - 1].matches.remove(place);
            }
        }
        Ok(())
    }

    /// An operand has the positions of its words that match, unless a node between them does not.
    async fn read_positions(&mut self, parent: usize, place: usize) -> Result<(), String> {
        let (document, links) = (self.document(place), &self.links);
        let has_offsets = !self.snapshot.schema.definition.no_offsets;
        self.positions.clear();
        let mut end = parent;
        while end > links[parent].start {
            self.operands.extend(Some(end - 1).filter(|it| self.node_matches[*it].has(place)));
            end = links[end - 1].start;
            self.meter.spend(PLACE_WORK).await;
        }
        while let Some(operand) = self.operands.pop() {
            let mut end = operand + 1;
            while has_offsets && end > links[operand].start {
                end -= 1;
                if !self.node_matches[end].has(place) {
                    end = links[end].start;
                } else if let Some(lookup) = self.plan.query.nodes[end].operator.lookup()
                    && lookup.class.is_text()
                {
                    let all = &mut self.positions.all;
                    match RecordReader::add_few_positions(lookup, document, all) {
                        Some(work) => self.meter.count_work(work),
                        None => {
                            _ = self.records.look_up(lookup, document, Need::Positions(all)).await
                        }
                    }
                    self.positions.check_size()?;
                }
                self.meter.spend(PLACE_WORK).await;
            }
            self.positions.end_operand(self.meter).await;
        }
        Ok(())
    }
}

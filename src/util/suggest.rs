//! Suggests a known word for an unknown one.

/// The known word that differs in at most two letters, or that begins with `word`.
pub fn closest<'a>(word: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let near = known.filter_map(|candidate| {
        let begins = word.len() >= 3 && candidate.starts_with(word);
        let distance = if begins { 0 } else { strsim::levenshtein(word, candidate) };
        // In a short word, two letters are most of it.
        (distance <= 2 && distance < candidate.len().min(word.len()))
            .then_some((distance, candidate))
    });
    near.min_by_key(|(distance, _)| *distance).map(|(_, candidate)| candidate)
}

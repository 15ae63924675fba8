//! Stems in languages other than English.

use super::{flat, sandbox};
use crate::Language;
use crate::stems::reduce_to_stem;
use crate::text::stem;
use raftkv_util::resp::Version;

#[test]
fn an_index_and_a_query_have_their_languages() {
    for (language, text, query) in [
        ("german", "Die Kinder spielen", "Kindern"),
        ("French", "Les chevaux", "cheval"),
        ("russian", "Красные книги", "книга"),
        ("greek", "Οι άνθρωποι", "άνθρωπος"),
        // Their rules cut beyond the end of the word.
        ("greek", "ίσαισα αντίθετε", "αντίθετε"),
    ] {
        let mut index = sandbox(&format!("i LANGUAGE {language} SCHEMA t TEXT"));
        index.set("k", &["t", text]);
        assert_eq!(index.find(query), "k", "{language}");
        assert!(index.ask(query, "HIGHLIGHT").contains("<b>"), "{language}");
        let shown = format!("+default_language +{}", language.to_lowercase());
        assert!(flat(&index.index.info(Version::Resp2, 1.0)).contains(&shown));
    }
    let mut index = sandbox("i SCHEMA t TEXT");
    index.set("k", &["t", "Kind"]);
    assert_eq!([index.find("Kindern"), index.find_with("Kindern", "LANGUAGE german")], ["", "k"]);
}

#[test]
fn a_word_of_which_its_stemmer_leaves_nothing_matches_only_itself() {
    let mut index = sandbox("i LANGUAGE greek SCHEMA t TEXT INDEXEMPTY");
    for (key, text) in [("same", "ίδιο"), ("web", "ιστός"), ("empty", "")] {
        index.set(key, &["t", text]);
    }
    assert_eq!(index.find("ιστός"), "web");
}

/// The stemmers cut strings at offsets of bytes, and every node stems every write.
#[test]
fn no_word_makes_a_stemmer_panic() {
    const SCRIPTS: [&str; 5] = [
        "aeiouyslnrtdkmgcjäöüåøáéíóúãçăâîşţğıőűß'",
        "аеиоуыяюйвлмнстшщьё",
        "αεηιουωςσμντκθρλάέίό",
        "اأإآويىةتنمكهلبفسءؤئًـ",
        "அஇஉஎகஙசடணதநபமயரலவளறனாிீுூெேைொோ்",
    ];
    let rng = &mut fastrand::Rng::with_seed(1);
    let scripts = SCRIPTS.map(|it| Vec::from_iter(it.chars()));
    for language in (0..30).filter_map(Language::numbered) {
        let mut stems = 0;
        for round in 0..6000 {
            let own = round % scripts.len();
            let word: String = (0..rng.usize(1..10))
                .map(|_| {
                    let script = &scripts[if rng.u8(..12) == 0 { rng.usize(..5) } else { own }];
                    script[rng.usize(..script.len())]
                })
                .collect();
            stems += usize::from(stem(language, word.as_bytes()).is_some());
        }
        assert!(stems > 0, "{}", language.name());
    }
}

#[test]
fn a_remembered_stem_is_that_of_its_word_and_its_language() {
    let rng = &mut fastrand::Rng::with_seed(1);
    let languages = [&b"english"[..], b"german", b"french"].map(|it| Language::named(it).unwrap());
    let parts = ["kind", "run", "ern", "ing", "s", "aux", "é", "\0", "ation"];
    for _ in 0..50_000 {
        let word = String::from_iter((0..rng.usize(..6)).map(|_| parts[rng.usize(..parts.len())]));
        let (language, mut reduced) = (languages[rng.usize(..3)], word.clone().into_bytes());
        let found = reduce_to_stem(language, &mut reduced).then_some(reduced);
        assert_eq!(found, stem(language, word.as_bytes()), "{word:?} in {language:?}");
    }
}

//! How an index and a search read the store.

/// One version of a hash or a JSON document. Its owner keeps it across pauses.
pub trait Content {
    /// The text of a JSON document.
    fn document(&self) -> &[u8];
    /// The value of a hash's field.
    fn field(&self, name: &[u8]) -> Option<&[u8]>;
    fn field_count(&self) -> usize;
    /// A field's name and value, in the order of `HGETALL`.
    fn field_at(&self, rank: usize) -> (Vec<u8>, &[u8]);
}

/// The keys as they were when a search began.
pub trait Keys {
    fn content(&self, key: &[u8]) -> Option<Box<dyn Content>>;
}

/// What an index needs to know of a key.
pub struct KeyState {
    /// The last entry that changed the key. It orders results that are otherwise equal.
    pub modified: u64,
    /// Of the content. The index reads only content that has changed.
    pub digest: u64,
    pub content: Box<dyn Content>,
}

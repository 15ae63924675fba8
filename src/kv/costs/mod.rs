//! What a request may cost, and what it does cost: lengths, work and growth of the store.

pub(super) mod growth;
pub(super) mod limits;
pub(super) mod script_growth;
pub(super) mod units;
pub(super) mod work;

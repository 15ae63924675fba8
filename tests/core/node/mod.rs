//! One node without a disk, driven by hand: bootstrap, membership and requests.

mod founding;
mod requests;

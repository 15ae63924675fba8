//! Every public path of the releases keeps compiling. What has moved since keeps an alias. The list of the
//! newest release has the paths of all earlier ones.

#[path = "c4fad7ad.rs"]
mod release_c4fad7ad;

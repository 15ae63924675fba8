//! Every public path of the releases keeps compiling. What has moved since keeps an alias. The list of the
//! newest release has the paths of all earlier ones.

#[path = "6cdf30f8.rs"]
mod release_6cdf30f8;

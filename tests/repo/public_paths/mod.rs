//! Every public path of a release keeps compiling. What has moved since keeps an alias.

#[path = "2287239b.rs"]
mod release_2287239b;
#[path = "3d80abb.rs"]
mod release_3d80abb;
#[path = "54a2f5e4.rs"]
mod release_54a2f5e4;
#[path = "5b691a0.rs"]
mod release_5b691a0;
#[path = "a6c336ad.rs"]
mod release_a6c336ad;

//! The wire protocols as bytes and messages, without sockets.

mod acl;
mod etcd_messages;
mod http2;
mod http_parser;
mod messages;
mod parsers;
mod redis;
mod wire;

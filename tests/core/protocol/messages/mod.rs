//! Every message is decoded to what was encoded, nothing else is decoded, and nodes judge a hello
//! correctly.

mod arbitrary;
mod backups;
mod hellos;
mod limits;
mod peers;
mod round_trips;

fn payload_of(encode: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut payload = Vec::new();
    encode(&mut payload);
    payload
}

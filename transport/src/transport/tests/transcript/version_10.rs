//! Version 10, whose handshake a node still completes. Version 11 has the same frames. These bytes must not change.
//!
//! The proofs were computed with another program.

use super::{Lane, Recording};

pub(super) const RECORDING: Recording<4> = Recording {
    version: 10,
    channel: Some([5; 32]),
    lanes: LANES,
    idle: Some(["0a000000 02000000 07 00 03 01 00 02", "06000000 03000000 07 02"]),
    goodbyes: [
        "06000000 03000000 03 03",
        "06000000 01000000 03 03",
        "06000000 00000000 03 03",
        "06000000 02000000 03 03",
    ],
};

/// On the control lane: the acknowledgement of one frame of the user lane and none of the service lane, and then the
/// confirmation of the bulk lane's message.
pub(super) const DELIVERED: &str = "08000000 00000000 02 02 01 00  06000000 01000000 05 00";

pub(super) const PULSE_ANSWER: &str = "0a000000 02000000 06 e807 8827 01";

/// The answers to the goodbyes, on each lane.
pub(super) const GOODBYE_ANSWERS: [&str; 4] = [
    "06000000 04000000 03 03",
    "06000000 01000000 03 03",
    "06000000 00000000 03 03",
    "06000000 00000000 03 03",
];

const LANES: [Lane; 4] = [
    Lane {
        hello: "5354524c030a 0361406807 03624068 00 ac02 00 00 03 e807 8827 00 \
                0101010101010101010101010101010101010101010101010101010101010101",
        challenge: "00 0a 0362406809 00 03 e807 8827 00 \
                    1010101010101010101010101010101010101010101010101010101010101010",
        proof: "01 c0c2788a0a6cc29690d06945b9988b28ad048fe2e4bb39f3ab9dfb6e8cfb2b95",
        welcome: "02 c880748715070e78973983782b47dbe5e9555c8dea83bf81ee25c5bb344a33a4 \
                  0d6772656574696e67206f662062",
        ready: "03 0d6772656574696e67206f662061",
    },
    Lane {
        hello: "5354524c030a 0361406807 03624068 00 ac02 00 01 03 e807 8827 00 \
                0202020202020202020202020202020202020202020202020202020202020202",
        challenge: "00 0a 0362406809 00 03 e807 8827 00 \
                    1111111111111111111111111111111111111111111111111111111111111111",
        proof: "01 4e143fa4f3ce2fccd54911e161ccc01486448f88f44269355d908d5e3184153a",
        welcome: "02 297cc715ec2ffee890d8a1728b5c20409f305c039924a0a37cde94287f693b0b 00",
        ready: "03 00",
    },
    Lane {
        hello: "5354524c030a 0361406807 03624068 00 ac02 00 02 03 e807 8827 00 \
                0303030303030303030303030303030303030303030303030303030303030303",
        challenge: "00 0a 0362406809 00 03 e807 8827 00 \
                    1212121212121212121212121212121212121212121212121212121212121212",
        proof: "01 ab4d27d4e58eb4f9f61a002bce1d5fa8f96cdbdcb79845fb5a5e3d4e16e65348",
        welcome: "02 732d5744c7d40cda163114cd821e7f802bdda7526620b355552f6857dd133c02 00",
        ready: "03 00",
    },
    Lane {
        hello: "5354524c030a 0361406807 03624068 00 ac02 00 03 03 e807 8827 00 \
                0404040404040404040404040404040404040404040404040404040404040404",
        challenge: "00 0a 0362406809 00 03 e807 8827 00 \
                    1313131313131313131313131313131313131313131313131313131313131313",
        proof: "01 a4fdbfdd705015706cd5325b5c36c0862e199f3baed0d78a91369e3ad80f2da9",
        welcome: "02 c483ff8bcdf3538228b255f09ec2c069ff596c928ca2bc810ef7c4613dad2e8d 00",
        ready: "03 00",
    },
];

//! Tests of which frames are compressed, as seen by a peer that reads the raw bytes of its lanes.

use starlings_runtime::NodeId;
use tokio::io::AsyncReadExt;
use tokio::time::timeout;

use super::raw_peer::{BULK_LANE, LANES, dialler, join_as};
use crate::frame::{HEADER_BYTES, PACKED, header, put_envelope};
use crate::pack::{CAN_PACK, Compress, unpack};
use crate::pipe::Connection;
use crate::testing::{DEADLINE, Net, Node};
use crate::wire::FrameKind;

/// The kind and the body of the next frame that is not a heartbeat.
async fn next(lane: &mut Connection) -> (u8, Vec<u8>) {
    let read = async {
        loop {
            let length = lane.read.read_u32_le().await.unwrap();
            let _seq = lane.read.read_u32_le().await;
            let kind = lane.read.read_u8().await.unwrap();
            let mut body = vec![0; usize::try_from(length).unwrap() + 4 - HEADER_BYTES];
            lane.read.read_exact(&mut body).await.unwrap();
            if kind != header(0, 0, FrameKind::Heartbeat)[HEADER_BYTES - 1] {
                return (kind, body);
            }
        }
    };
    timeout(DEADLINE, read).await.expect("a frame should arrive")
}

/// Goal: each kind of lane has its own size threshold for compression, and frames are compressed only for a peer that can
/// decompress them.
#[tokio::test(start_paused = true)]
async fn each_lane_packs_above_its_own_threshold_for_who_can_read_it() {
    let short = vec![7; 900];
    let fits = vec![7; 2000];
    let long = vec![7; 200_000];
    let cases = [
        (Compress::default(), [false, false, false]),
        (Compress::above(1000), [false, true, true]),
        (Compress { messages: Some(500), bulk: None }, [true, true, false]),
        (Compress { messages: None, bulk: Some(1000) }, [false, false, true]),
        (Compress::above(1 << 20), [false, false, false]),
    ];
    for (compress, packs) in cases {
        for unpacks in [true, false] {
            let net = Net::memory();
            let a = Node::start_as(&net, "a", 1, |config, _| config.compress = compress).await;
            let mut lanes = Vec::new();
            for lane in 0..LANES {
                let dialler = dialler(b"secret", 1, None, lane, unpacks);
                lanes.push(join_as(&net, &a, dialler).await.unwrap());
            }
            let raw: NodeId = "raw@h".parse().unwrap();
            a.sees("the session", |events| !events.is_empty()).await;
            for (message, packs) in [&short, &fits, &long].into_iter().zip(packs) {
                a.runtime.send_to(&raw, message).unwrap();
                let lane =
                    &mut lanes[if message.len() > 64 << 10 { usize::from(BULK_LANE) } else { 1 }];
                let (kind, body) = next(lane).await;
                let is_packed = kind & PACKED != 0;
                assert_eq!(is_packed, packs && unpacks && CAN_PACK, "{compress:?} {unpacks}");
                let mut whole = Vec::new();
                if is_packed {
                    assert!(body.len() < message.len() / 8, "{} bytes", body.len());
                    unpack(&body, &mut whole).unwrap();
                } else {
                    whole = body;
                }
                if message.len() < 64 << 10 {
                    let mut expected = Vec::new();
                    put_envelope(&message.clone().into(), &mut expected);
                    assert_eq!(whole, expected);
                } else {
                    assert!(
                        whole.ends_with(&message[..60_000]),
                        "the frame carries a part of the message"
                    );
                }
            }
        }
    }
}

//! Copying the bytes of messages, so that short calls go on beside messages of 100 MB.
//!
//! Two things keep short calls waiting where processors are few. Linux leaves a thread the processor for its
//! slice of some 3 ms, though another one has just been woken. And tokio looks at sockets only between two
//! tasks: while a thread encodes, writes or decodes 100 MB, for some 50 ms, the other threads sleep on.
//! So a long copy gives the processor away after each 256 KiB, which takes less than a microsecond if no thread
//! waits, and so do the transport's reader and writer of long messages. Before a copy of 4 MiB, the thread also
//! hands over its other tasks.
//!
//! Limits: a type that encodes a large value in other ways than by long pieces of bytes is not interrupted.
//! Where every thread of the runtime encodes, sockets wait for the first one to end.
//!
//! A lower priority for the threads of the bulk lane would not help: the sending task encodes, on a thread that
//! also serves calls. A bound on the rate of long messages would hold back where the processor is no limit.

/// Longest copy that is made in one. Bytes.
///
/// From some 2 KiB on the C library copies by one instruction of the processor (`rep movsb`), which on
/// AMD's Zen 3 and 4 takes 20 times as long if the target lies 1 to 63 bytes behind the source, modulo
/// 4096: 1400 ns in place of 60 for 4 KiB. That is where an encoded payload stands, behind the few
/// bytes of its header, since large pieces of memory all begin at the same place of a page. Pieces of
/// this length cost nothing elsewhere.
const PIECE_BYTES: usize = 2 << 10;

/// A long copy lets other threads have the processor each time it has done so much. Bytes; some 30 us.
///
/// See the top of this file.
const TURN_BYTES: usize = 256 << 10;

/// Before a copy of this length, the thread hands over what else it has to do. Bytes; a millisecond or so.
const HANDOVER_BYTES: usize = 4 << 20;

/// Appends `bytes` to `out`, quickly wherever both lie.
#[inline]
pub fn append_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    if bytes.len() <= PIECE_BYTES {
        out.extend_from_slice(bytes);
    } else {
        append_long(bytes, out);
    }
}

fn append_long(bytes: &[u8], out: &mut Vec<u8>) {
    if bytes.len() >= HANDOVER_BYTES {
        hand_over();
    }
    out.reserve(bytes.len());
    for turn in bytes.chunks(TURN_BYTES) {
        turn.chunks(PIECE_BYTES).for_each(|piece| out.extend_from_slice(piece));
        if turn.len() == TURN_BYTES {
            std::thread::yield_now();
        }
    }
}

/// Has another thread of the runtime take the tasks that wait for this one, and look after the sockets.
///
/// tokio does neither by itself while a task runs: who was woken last waits in a place of its own, where
/// nobody else takes it, and a thread that sleeps is not the one that is told of sockets. Two new tasks
/// drive the first out of its place, and wake a thread for what is then in the queue. `block_in_place`
/// would do more, but panics within a `LocalSet`, which cannot be asked for.
fn hand_over() {
    if let Ok(runtime) = tokio::runtime::Handle::try_current() {
        crate::spawn_boxed(&runtime, Box::pin(async {}));
        crate::spawn_boxed(&runtime, Box::pin(async {}));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(10);

    /// Goal: neither who was woken by this thread nor who waits for the clock, or a socket, waits for a
    /// long copy.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn others_run_while_a_thread_that_handed_over_is_busy() {
        let busy = tokio::spawn(async {
            let (tell, told) = mpsc::channel();
            tokio::spawn(async move {
                tell.send("woken").unwrap();
                tokio::time::sleep(Duration::from_millis(1)).await;
                tell.send("an event").unwrap();
            });
            hand_over();
            assert_eq!(told.recv_timeout(PATIENCE), Ok("woken"));
            assert_eq!(told.recv_timeout(PATIENCE), Ok("an event"));
        });
        busy.await.unwrap();
    }

    #[test]
    fn everything_is_appended_once() {
        for len in [0, 1, PIECE_BYTES - 1, PIECE_BYTES, PIECE_BYTES + 1, 5 * PIECE_BYTES + 7] {
            let bytes: Vec<u8> = (0..=u8::MAX).cycle().take(len).collect();
            let mut out = vec![9];
            append_bytes(&bytes, &mut out);
            assert_eq!((out.first(), out.get(1..)), (Some(&9), Some(&bytes[..])));
        }
    }
}

use std::time::Duration;

use starlings_runtime::internal::transport::{EnvelopeForTransport, Urgency};
use starlings_runtime::{Envelope, LaneKey};
use tokio::time::timeout;

use super::{AppendError, IDLE_BYTES, LANE_BYTES_HARD, LANE_BYTES_SOFT, Lane, Work};
use crate::frame::{ENVELOPE_BYTES_MAX, FRAME_BYTES_FULL};
use crate::wire::FrameKind;

fn append(lane: &Lane, urgency: Urgency, bytes: usize) -> Result<(), AppendError> {
    lane.append(LaneKey(1), urgency, &vec![7; bytes].into())
}

fn take(lane: &Lane) -> (Option<Work>, Vec<u8>) {
    let mut batch = Vec::new();
    let work = lane.take(&mut batch);
    (work, batch)
}

/// Appends until it is refused.
fn fill(lane: &Lane, urgency: Urgency) -> AppendError {
    loop {
        if let Err(error) = append(lane, urgency, ENVELOPE_BYTES_MAX) {
            return error;
        }
    }
}

#[test]
fn what_gathers_shares_a_frame_and_is_taken_at_once() {
    let lane = Lane::default();
    append(&lane, Urgency::Refusable, 0).unwrap();
    append(&lane, Urgency::Forced, 1).unwrap();
    lane.append_frame(FrameKind::Heartbeat, &[]).unwrap();
    append(&lane, Urgency::Refusable, 2).unwrap();
    let first = [8, 0, 0, 0, 0, 0, 0, 0, 1, 0, 1, 7];
    let second = [5, 0, 0, 0, 1, 0, 0, 0, 2];
    let third = [8, 0, 0, 0, 2, 0, 0, 0, 1, 2, 7, 7];
    let (work, batch) = take(&lane);
    assert_eq!(work, Some(Work::Write { is_busy: false, was_full: false }));
    assert_eq!(batch, [&first[..], &second, &third].concat());
    assert_eq!(take(&lane).0, None);
    assert_eq!(lane.frames_so_far(), 3);
}

#[test]
fn batch_is_busy_if_several_senders_or_a_stream_are_in_it() {
    let lane = Lane::default();
    let is_busy = |senders: &[u64]| {
        for sender in senders {
            lane.append(LaneKey(*sender), Urgency::Forced, &vec![7].into()).unwrap();
        }
        take(&lane).0 == Some(Work::Write { is_busy: true, was_full: false })
    };
    let seen = [&[0, 0][..], &[0, 1], &[1], &[2, 2, 1, 2], &[3; 7], &[3; 8]].map(is_busy);
    assert_eq!(seen, [false, true, false, true, false, true]);
}

#[test]
fn a_quiet_lane_frees_its_buffers() {
    let (lane, mut batch) = (Lane::default(), Vec::new());
    for _ in 0..2 {
        fill(&lane, Urgency::Refusable);
        lane.take(&mut batch);
    }
    lane.append_frame(FrameKind::Heartbeat, &[]).unwrap();
    lane.take(&mut batch);
    assert_eq!([batch.capacity(), lane.buffer.lock().bytes.capacity()], [IDLE_BYTES; 2]);
}

#[test]
fn full_frame_takes_no_more() {
    let lane = Lane::default();
    append(&lane, Urgency::Forced, FRAME_BYTES_FULL).unwrap();
    append(&lane, Urgency::Forced, ENVELOPE_BYTES_MAX).unwrap();
    assert_eq!(lane.frames_so_far(), 2);
    append(&lane, Urgency::Forced, 1).unwrap();
    assert_eq!(lane.frames_so_far(), 3, "asking for the count closes the open frame");
    assert_eq!(lane.frames_so_far(), 3);
}

#[test]
fn number_of_a_frame_is_given_out_only_when_all_before_is_taken() {
    let lane = Lane::default();
    assert_eq!(lane.next_seq(), Some(0));
    append(&lane, Urgency::Forced, 1).unwrap();
    assert_eq!(lane.next_seq(), None);
    take(&lane);
    assert_eq!(lane.next_seq(), Some(2));
    lane.finish(Some(&[0]));
    take(&lane);
    assert_eq!(lane.next_seq(), None, "nothing comes after the goodbye");
}

#[tokio::test(start_paused = true)]
async fn soft_limit_refuses_until_the_writer_has_taken_what_waits() {
    let lane = Lane::default();
    assert_eq!(fill(&lane, Urgency::Refusable), AppendError::Overloaded);
    append(&lane, Urgency::Forced, 1).unwrap();
    let mut ready = Box::pin(lane.ready());
    let soon = Duration::from_millis(1);
    assert!(timeout(soon, &mut ready).await.is_err());
    let (_, batch) = take(&lane);
    assert!((LANE_BYTES_SOFT..LANE_BYTES_SOFT + 2 * ENVELOPE_BYTES_MAX).contains(&batch.len()));
    timeout(Duration::from_secs(5), ready).await.expect("the lane should have room");
    assert_eq!(
        fill(&lane, Urgency::Refusable),
        AppendError::Overloaded,
        "the next batch is full too"
    );
}

#[test]
fn replication_and_casts_leave_each_other_room() {
    let replicate_as = |service, lane: &Lane, bytes| {
        let mut batch = Envelope::from(vec![7; bytes]);
        batch.set_background(true);
        lane.append(LaneKey(service), Urgency::Refusable, &batch)
    };
    let replicate = |lane: &Lane, bytes| replicate_as(2, lane, bytes);
    let lane = Lane::default();
    while replicate(&lane, 32 << 10).is_ok() {}
    assert_eq!(replicate(&lane, 100), Ok(()), "a small batch passes the large ones");
    assert_eq!(replicate_as(3, &lane, 32 << 10), Ok(()), "so does one batch of another service");
    assert_eq!(replicate_as(3, &lane, 32 << 10), Err(AppendError::Overloaded));
    while replicate(&lane, 4 << 10).is_ok() {}
    let replicated = lane.queued();
    assert!(replicated < LANE_BYTES_SOFT + (8 << 10));
    fill(&lane, Urgency::Refusable);
    assert!(lane.queued() - replicated > LANE_BYTES_SOFT - ENVELOPE_BYTES_MAX);

    take(&lane);
    fill(&lane, Urgency::Refusable);
    assert_eq!(replicate(&lane, 32 << 10), Ok(()));
}

#[test]
fn hard_limit_overflows_and_counts_what_is_being_written() {
    let lane = Lane::default();
    assert_eq!(fill(&lane, Urgency::Forced), AppendError::Overflowed);
    let (_, batch) = take(&lane);
    assert!((LANE_BYTES_HARD - 2 * ENVELOPE_BYTES_MAX..=LANE_BYTES_HARD).contains(&batch.len()));
    assert_eq!(fill(&lane, Urgency::Forced), AppendError::Overflowed);
    lane.written();
    append(&lane, Urgency::Forced, ENVELOPE_BYTES_MAX).unwrap();
}

#[tokio::test(start_paused = true)]
async fn finished_lane_is_written_to_its_end_and_closed_one_is_not() {
    let closed = || Err(AppendError::Closed);
    let lane = Lane::default();
    append(&lane, Urgency::Forced, 1).unwrap();
    lane.finish(Some(&[0]));
    assert_eq!(append(&lane, Urgency::Forced, 1), closed());
    lane.ready().await;
    let (work, batch) = take(&lane);
    assert_eq!(
        (work, batch.len()),
        (Some(Work::Write { is_busy: false, was_full: false }), 11 + 10),
        "the goodbye is the last frame"
    );
    assert_eq!(take(&lane), (Some(Work::Finish), Vec::new()));

    let lane = Lane::default();
    fill(&lane, Urgency::Refusable);
    lane.close();
    assert_eq!(append(&lane, Urgency::Forced, 1), closed());
    lane.ready().await;
    assert_eq!(take(&lane), (Some(Work::Stop), Vec::new()));
}

#[tokio::test(start_paused = true)]
async fn a_woken_sender_that_does_not_run_holds_up_no_other() {
    let lane = Lane::default();
    fill(&lane, Urgency::Refusable);
    let soon = Duration::from_millis(1);
    let mut senders = [(); 10].map(|()| Box::pin(lane.ready()));
    for sender in &mut senders {
        assert!(timeout(soon, sender).await.is_err());
    }

    take(&lane);
    let [.., last] = &mut senders;
    assert!(timeout(soon, &mut *last).await.is_err(), "only the first sender is woken at once");
    let _ = timeout(soon, lane.drive_waiters()).await;
    timeout(soon, last).await.expect("the unused room should be offered to the last sender");
}

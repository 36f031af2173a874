use super::*;

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

fn owner(max_staleness: Option<Duration>) -> Ownership {
    let mut ownership = Ownership { max_staleness, ..Ownership::default() };
    ownership.on_taken_over(Duration::ZERO);
    ownership
}

#[test]
fn by_default_messages_wait_for_a_check_once_the_confirmation_is_two_seconds_old() {
    let mut ownership = owner(None);
    assert_eq!(ownership.decide(ms(1999)), Decision::Begin);
    assert_eq!(ownership.decide(ms(2000)), Decision::StartCheck);
    assert_eq!(ownership.decide(ms(9000)), Decision::Wait);
    ownership.on_checked(ms(7000), Owner::This);
    assert_eq!(ownership.decide(ms(9001)), Decision::Begin, "this message has started the check");
    assert_eq!(
        ownership.decide(ms(9001)),
        Decision::StartCheck,
        "a check's age counts from its request"
    );
}

/// A step in a model of one instance, a store, and a rival that takes over the state.
#[derive(Debug, Clone, Copy)]
enum Step {
    Tick,
    Ask,
    SendCheck,
    AnswerCheck,
    Save,
    TakeOver,
}

const STEPS: [Step; 6] =
    [Step::Tick, Step::Ask, Step::SendCheck, Step::AnswerCheck, Step::Save, Step::TakeOver];

/// Runs one schedule. Returns whether the instance began to handle a message.
fn run(bound: Duration, schedule: impl Iterator<Item = Step> + Clone) -> bool {
    struct Read {
        sent_at: Duration,
        owner: Owner,
    }
    let mut ownership = owner(Some(bound));
    let mut now = Duration::ZERO;
    let mut taken_at = None;
    let mut read = None;
    // Whether the next message must not be handled. This is decided when the message arrives.
    let mut is_too_late = None;
    let mut has_begun = false;
    for step in schedule.clone() {
        let owner = if taken_at.is_some() { Owner::Other } else { Owner::This };
        match step {
            Step::Tick => now += ms(1000),
            Step::Ask => {
                let is_late = *is_too_late
                    .get_or_insert_with(|| taken_at.is_some_and(|at| at + bound <= now));
                if ownership.decide(now) == Decision::Begin {
                    assert!(!is_late, "{bound:?}: {:?}", schedule.collect::<Vec<_>>());
                    is_too_late = None;
                    has_begun = true;
                }
            }
            Step::SendCheck if ownership.is_checking() => {
                read.get_or_insert(Read { sent_at: now, owner });
            }
            Step::AnswerCheck => {
                if let Some(read) = read.take() {
                    ownership.on_checked(read.sent_at, read.owner);
                }
            }
            Step::Save if owner == Owner::This => ownership.on_confirmed(now),
            Step::TakeOver => _ = taken_at.get_or_insert(now),
            Step::SendCheck | Step::Save => {}
        }
    }
    has_begun
}

/// Goal: in every schedule of nine steps, the instance handles no message that arrived more than the bound after a
/// takeover.
#[test]
fn a_strict_gate_never_lets_a_late_message_pass() {
    try_schedules(7, 1);
}

#[test]
#[ignore = "slow"]
fn a_strict_gate_never_lets_a_late_message_pass_in_long_schedules() {
    try_schedules(9, if cfg!(starlings_long) { 1 } else { 7 });
}

/// A stride that is coprime to the number of steps still has each step at each position.
fn try_schedules(len: u32, stride: usize) {
    for bound in [Duration::ZERO, ms(1000)] {
        // Only schedules that end with `Ask` can reveal a violation.
        let schedule = |number: usize| {
            let chosen = (1..len).map(move |at| STEPS[number / 6_usize.pow(at - 1) % 6]);
            chosen.chain([Step::Ask])
        };
        let numbers = (0..6_usize.pow(len - 1)).step_by(stride);
        assert!(numbers.filter(|number| run(bound, schedule(*number))).count() > 0);
    }
}

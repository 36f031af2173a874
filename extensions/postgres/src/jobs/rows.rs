//! Jobs as rows of `starlings.jobs`, and changes as the JSON that `starlings.change_queue` takes.

use data_encoding::HEXLOWER;
use serde_json::{Value, json};
use starlings_jobs::store::{
    Addition, AttemptId, Change, Decision, Key, Micros, OnKeyTaken, Options, Phase, Schedule, Spec,
    Status, Target, WorkerId,
};
use starlings_jobs::{JobId, Priority};
use starlings_tables::TableError;
use starlings_tables::store::DatabaseError;
use tokio_postgres::Row;

use crate::connection::{get, unexpected};
use crate::store::{prefix_cancellation, unsigned};

pub(super) const STATUS_COLUMNS: &str = "id, function, state, priority, due, is_delayed, attempt, failures, runs, worker, decision, error, token";
pub(super) const OPTIONS_COLUMNS: &str = "key, schedule, zone, timeout_ms, failures_max";

pub(super) fn json_of(queue: &str, change: &Change) -> String {
    let hex = |key: &Key| HEXLOWER.encode(&key.encode());
    let json = match change {
        Change::Add(addition) => {
            let Addition {
                id, created_at, spec: Spec { options, args }, status, on_key_taken, ..
            } = &**addition;
            json!({
                "change": "add",
                "queue": queue,
                "id": id.to_string(),
                "function": status.function,
                "priority": number_of(status.priority),
                "due": signed(status.due),
                "is_delayed": status.is_delayed,
                "created_at": signed(*created_at),
                "latest_due": addition.latest_kept_due().map(signed),
                "key": options.key.as_ref().map(hex),
                "replaces": *on_key_taken == OnKeyTaken::Replace,
                "schedule": options.schedule.as_ref().map(|it| &it.expression),
                "zone": options.schedule.as_ref().map(|it| &it.zone),
                "timeout_ms": options.timeout_ms,
                "failures_max": options.failures_max,
                "form": args.form.cast_signed(),
                "args": HEXLOWER.encode(&args.bytes),
                "parameters": addition.parameters,
            })
        }
        Change::Cancel(Target::Id(id)) => {
            json!({ "change": "cancel", "queue": queue, "id": id.to_string() })
        }
        Change::Cancel(Target::Key(key)) => {
            json!({ "change": "cancel", "queue": queue, "key": hex(key) })
        }
        Change::Retry(id, _) => json!({ "change": "retry", "queue": queue, "id": id.to_string() }),
        Change::Finish(attempt) => {
            json!({ "change": "finish", "queue": queue, "id": attempt.job.to_string(), "attempt": attempt.number, "token": attempt.token.cast_signed() })
        }
        Change::SetPaused(is_paused) => {
            json!({ "change": "pause", "queue": queue, "is_paused": is_paused })
        }
    };
    json.to_string()
}

/// The change that cancels all reminders of an actor.
pub(super) fn reminders_cancellation(queue: &str, kind: &str, key: &str) -> String {
    let unnamed = Key::Reminder { kind: kind.to_owned(), key: key.to_owned(), name: String::new() };
    // The last byte is the length of the name, as a varint.
    let mut prefix = unnamed.encode();
    prefix.pop();
    prefix_cancellation(queue, &prefix)
}

/// The new status of a job whose attempt has ended, for `starlings.write_step`. A job without a status is deleted.
pub(super) fn outcome_of(id: JobId, revision: i64, status: Option<&Status>) -> Value {
    let Some(status) = status else { return json!({ "id": id.to_string(), "revision": revision }) };
    json!({
        "id": id.to_string(),
        "revision": revision,
        "state": if status.phase == Phase::Dead { 2 } else { 0 },
        "due": signed(status.due),
        "is_delayed": status.is_delayed,
        "failures": status.failures,
        "runs": status.runs,
        "error": status.error.as_ref().map(|text| HEXLOWER.encode(text.as_bytes())),
    })
}

pub(super) fn signed(time: Micros) -> i64 {
    i64::try_from(time).unwrap_or(i64::MAX)
}

pub(super) const fn number_of(priority: Priority) -> i16 {
    match priority {
        Priority::Low => 0,
        Priority::Normal => 1,
        Priority::High => 2,
    }
}

pub(super) const fn priority_of(number: i16) -> Priority {
    match number {
        ..=0 => Priority::Low,
        1 => Priority::Normal,
        2.. => Priority::High,
    }
}

pub(super) fn id_of(bytes: &[u8]) -> Result<JobId, DatabaseError> {
    bytes
        .try_into()
        .map(JobId::from_bytes)
        .map_err(|_| unexpected("the id of a job must have 16 bytes"))
}

pub(super) fn id_in(row: &Row) -> Result<JobId, DatabaseError> {
    id_of(get(row, "id")?)
}

pub(super) fn count_in(row: &Row, column: &str) -> Result<u32, DatabaseError> {
    Ok(u32::try_from(unsigned(row, column)?).unwrap_or(u32::MAX))
}

fn token_in(row: &Row) -> Result<u64, DatabaseError> {
    Ok(get::<Option<i64>>(row, "token")?.map_or(0, i64::cast_unsigned))
}

pub(super) fn attempt_in(row: &Row) -> Result<AttemptId, DatabaseError> {
    Ok(AttemptId { job: id_in(row)?, number: count_in(row, "attempt")?, token: token_in(row)? })
}

pub(super) fn status_in(row: &Row) -> Result<Status, TableError> {
    let decision = get::<Option<i16>>(row, "decision")?
        .map(|it| if it == 1 { Decision::Finished } else { Decision::Cancelled });
    let phase = match get::<i16>(row, "state")? {
        0 => Phase::Waiting,
        1 => Phase::Running { worker: WorkerId::decode(get(row, "worker")?)?, decision },
        _ => Phase::Dead,
    };
    Ok(Status {
        function: get(row, "function")?,
        priority: priority_of(get(row, "priority")?),
        phase,
        due: unsigned(row, "due")?,
        is_delayed: get(row, "is_delayed")?,
        attempt: count_in(row, "attempt")?,
        failures: count_in(row, "failures")?,
        error: get::<Option<&[u8]>>(row, "error")?
            .map(|bytes| String::from_utf8_lossy(bytes).into_owned()),
        runs: count_in(row, "runs")?,
        token: token_in(row)?,
    })
}

pub(super) fn options_in(row: &Row) -> Result<Options, TableError> {
    let schedule = get::<Option<String>>(row, "schedule")?.zip(get(row, "zone")?);
    Ok(Options {
        key: get::<Option<&[u8]>>(row, "key")?.map(Key::decode).transpose()?,
        schedule: schedule.map(|(expression, zone)| Schedule { expression, zone }),
        timeout_ms: unsigned(row, "timeout_ms")?,
        failures_max: count_in(row, "failures_max")?,
    })
}

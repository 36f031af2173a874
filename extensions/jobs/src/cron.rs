//! Cron expressions and time zones. The database of zones is compiled in, so that all nodes of one build agree.

use std::ops::RangeInclusive;

use croner::parser::{CronParser, FixedTimeRule};
use jiff::Timestamp;
use jiff::tz::{TimeZone, TimeZoneDatabase};

use crate::error::JobError;
use crate::proto::Micros;
use crate::proto::lifecycle::Schedule;

/// The longest cron expression, in bytes.
const EXPRESSION_BYTES_MAX: usize = 1024;

/// The values of the fields of an expression, from the seconds to the year.
const FIELDS: [RangeInclusive<u16>; 7] = [0..=59, 0..=59, 0..=23, 1..=31, 1..=12, 0..=6, 1..=5000];

/// Writes `5/15` as `5-59/15`, which is the form that stored schedules have.
fn with_range(item: &str, values: &RangeInclusive<u16>) -> String {
    let Some((start, step)) = item.split_once('/') else { return item.to_owned() };
    let is_single = !start.is_empty() && start.chars().all(char::is_alphanumeric);
    if is_single { format!("{start}-{}/{step}", values.end()) } else { item.to_owned() }
}

/// `TimeZone::get` would prefer the host's files as soon as any other crate of the program enables them.
fn zone_named(name: &str) -> Result<TimeZone, jiff::Error> {
    TimeZoneDatabase::bundled().get(name)
}

impl Schedule {
    /// Normalizes spaces and case, so that two spellings of a schedule are equal.
    pub(crate) fn new(expression: &str, zone: &str) -> Self {
        let mut text = String::new();
        for word in expression.split_whitespace() {
            if !(text.is_empty() || text.ends_with(',') || word.starts_with(',')) {
                text.push(' ');
            }
            text.push_str(&word.to_uppercase());
        }
        let mut fields: Vec<_> = text.split(' ').map(str::to_owned).collect();
        let ranges = FIELDS.iter().skip(usize::from(fields.len() == 5));
        for (field, values) in fields.iter_mut().zip(ranges) {
            *field = Vec::from_iter(field.split(',').map(|it| with_range(it, values))).join(",");
        }
        let known = zone_named(zone.trim()).ok();
        let zone = known.as_ref().and_then(TimeZone::iana_name).unwrap_or(zone);
        Self { expression: fields.join(" "), zone: zone.to_owned() }
    }

    /// Refuses a step that never repeats within its field. Only new schedules are checked, so that stored ones keep running.
    pub(crate) fn check_steps(&self) -> Result<(), JobError> {
        let fields: Vec<_> = self.expression.split(' ').collect();
        let ranges = FIELDS.iter().skip(usize::from(fields.len() == 5));
        for (field, values) in fields.iter().zip(ranges) {
            let steps = field.split(',').filter_map(|item| item.split_once('/'));
            let mut steps = steps.filter_map(|(_, step)| step.parse::<usize>().ok());
            if let Some(step) = steps.find(|step| *step > values.len()) {
                return Err(JobError::BadSchedule(format!(
                    "the step {step} in \"{:.64}\" exceeds the range of its field, so only the first value would match: use a step in a larger field, or list the times",
                    self.expression
                )));
            }
        }
        Ok(())
    }

    /// Returns the first occurrence that is later than `time`.
    pub(crate) fn next_after(&self, time: Micros) -> Result<Micros, JobError> {
        let Self { expression, zone } = self;
        JobError::check_size("bytes of a cron expression", expression.len(), EXPRESSION_BYTES_MAX)?;
        let zone = zone_named(zone).map_err(|_| {
            JobError::BadSchedule(format!(
                "the time zone \"{zone:.64}\" is unknown: use a name such as \"UTC\" or \"Europe/Berlin\""
            ))
        })?;
        let parser = CronParser::builder().fixed_time_rule(FixedTimeRule::NoWildcard).build();
        let cron = parser
            .parse(expression)
            .map_err(|error| JobError::BadSchedule(format!("\"{expression}\": {error}")))?;
        let never = || JobError::BadSchedule(format!("\"{expression}\" matches no future time"));
        let second = i64::try_from(time / 1_000_000).map_err(|_| never())?;
        let start = Timestamp::from_second(second).map_err(|_| never())?.to_zoned_datetime(zone);
        let next = cron.find_next_occurrence(&start, false).map_err(|_| never())?;
        u64::try_from(next.timestamp().as_microsecond()).map_err(|_| never())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn next_two(expression: &str, after: &str) -> [String; 2] {
        let schedule = Schedule::new(expression, "Europe/Berlin");
        let mut time = after.parse::<Timestamp>().unwrap().as_microsecond().cast_unsigned();
        [(); 2].map(|()| {
            time = schedule.next_after(time).unwrap();
            Timestamp::from_microsecond(time.cast_signed()).unwrap().to_string()
        })
    }

    #[test]
    fn a_skipped_time_runs_after_the_gap_and_a_repeated_one_runs_once() {
        let spring = next_two("30 2 * * *", "2027-03-27T12:00:00Z");
        assert_eq!(spring, ["2027-03-28T01:00:00Z", "2027-03-29T00:30:00Z"]);
        let autumn = next_two("30 2 * * *", "2027-10-30T12:00:00Z");
        assert_eq!(autumn, ["2027-10-31T00:30:00Z", "2027-11-01T01:30:00Z"]);
    }

    #[test]
    fn spaces_and_case_do_not_matter() {
        let plain = Schedule::new("0 9 * * MON,FRI", "Europe/Berlin");
        assert_eq!(Schedule::new(" 0  9\t* * mon, Fri\r\n", " europe/berlin "), plain);
        let days = next_two("0 9 * * mon , Fri", "2027-01-01T12:00:00.5Z");
        assert_eq!(days, ["2027-01-04T08:00:00Z", "2027-01-08T08:00:00Z"]);
    }

    #[test]
    fn a_step_from_a_single_value_runs_to_the_end_of_its_field() {
        let text = |expression| Schedule::new(expression, "UTC").expression;
        assert_eq!(text("0/15 1/6,2 */2 1-6/2 mon/2"), "0-59/15 1-23/6,2 */2 1-6/2 MON-6/2");
        assert_eq!(text("5/20 * 3/8 * * * 2030/2"), "5-59/20 * 3-23/8 * * * 2030-5000/2");
        let times = next_two("5/15 * * * *", "2027-01-01T12:40:00Z");
        assert_eq!(times, ["2027-01-01T12:50:00Z", "2027-01-01T13:05:00Z"]);
    }

    #[test]
    fn a_step_beyond_its_field_is_refused_in_a_new_schedule_and_runs_in_a_stored_one() {
        for expression in ["*/90 * * * *", "0 1,2/36 * * *", "*/61 * * * * *"] {
            let error = Schedule::new(expression, "UTC").check_steps().unwrap_err();
            assert!(error.to_string().contains("exceeds the range of its field"), "{error}");
        }
        Schedule::new("*/60 */24 * * *", "UTC").check_steps().unwrap();

        let times = next_two("*/90 * * * *", "2027-01-01T12:40:00Z");
        assert_eq!(times, ["2027-01-01T13:00:00Z", "2027-01-01T14:00:00Z"]);
    }

    #[test]
    fn a_bad_schedule_is_refused_with_its_cause() {
        for (expression, zone, cause) in [
            ("0 0 30 2 *", "UTC", "matches no future time"),
            ("61 * * * *", "UTC", "\"61 * * * *\": "),
            ("", "UTC", "\"\": "),
            ("* * * * *", "Europe/Atlantis", "the time zone \"Europe/Atlantis\" is unknown"),
        ] {
            let error = Schedule::new(expression, zone).next_after(1 << 50).unwrap_err();
            assert!(error.to_string().contains(cause), "{error}");
        }
    }
}

//! The times of a schedule.

use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule, Year};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};

const EXPRESSION_MAX: usize = 256;

/// A cron expression in a time zone.
pub(crate) struct Times(Cron, TimeZone);

impl Times {
    /// The error says what is wrong.
    pub(crate) fn new(cron: &str, zone: &str) -> Result<Self, String> {
        if cron.len() > EXPRESSION_MAX || cron.contains(char::is_control) {
            return Err(format!(
                "`cron` is one line of {EXPRESSION_MAX} bytes at most"
            ));
        }
        let parser = CronParser::builder()
            .year(Year::Disallowed)
            .sloppy_ranges(true);
        let parser = parser.fixed_time_rule(FixedTimeRule::NoWildcard).build();
        let cron = parser
            .parse(cron)
            .map_err(|error| format!("`cron`: {error}"))?;
        let unknown = |_| format!("`zone` is a name such as Europe/Berlin or UTC: {zone:.64?}");
        Ok(Self(cron, TimeZone::get(zone).map_err(unknown)?))
    }

    fn at(&self, millis: u64) -> Option<ZonedDateTime> {
        let time = Timestamp::from_second((millis / 1000).try_into().ok()?);
        Some(time.ok()?.to_zoned_datetime(self.1.clone()))
    }

    /// The first time after `millis`, if there is one.
    pub(crate) fn after(&self, millis: u64) -> Option<u64> {
        let next = self.0.find_next_occurrence(&self.at(millis)?, false).ok()?;
        next.timestamp().as_millisecond().try_into().ok()
    }

    /// A time as the clocks of the zone show it, in the form of RFC 3339.
    pub(crate) fn text(&self, millis: u64) -> Option<String> {
        Some(
            self.at(millis)?
                .strftime("%Y-%m-%dT%H:%M:%S%:z")
                .to_string(),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times(cron: &str, after: &str, count: usize) -> Vec<String> {
        let times = Times::new(cron, "Europe/Berlin").unwrap();
        let first = after.parse::<Timestamp>().unwrap().as_millisecond() as u64;
        let all = std::iter::successors(times.after(first), |last| times.after(*last));
        all.take(count).map(|at| times.text(at).unwrap()).collect()
    }

    #[test]
    fn a_fixed_time_is_due_once_on_the_days_when_the_clocks_change() {
        let spring = ["2027-03-28T03:00:00+02:00", "2027-03-29T02:30:00+02:00"];
        assert_eq!(times("30 2 * * *", "2027-03-27T12:00Z", 2), spring);
        let autumn = ["2027-10-31T02:30:00+02:00", "2027-11-01T02:30:00+01:00"];
        assert_eq!(times("30 2 * * *", "2027-10-30T12:00Z", 2), autumn);
        let hourly = ["2027-10-31T02:00:00+02:00", "2027-10-31T02:00:00+01:00"];
        assert_eq!(times("0 * * * *", "2027-10-30T23:30Z", 2), hourly);
    }

    #[test]
    fn either_day_is_enough_and_some_days_never_come() {
        let days = ["2027-01-02T00:00:00+01:00", "2027-01-04T00:00:00+01:00"];
        assert_eq!(times("0 0 2 * MON", "2027-01-01T00:00:00.5Z", 2), days);
        assert_eq!(times("0 0 30 2 *", "2027-01-01T00:00Z", 1), [""; 0]);
        assert!(Times::new("* * * *", "UTC").is_err());
        assert!(Times::new("* * * * *", "../../etc/passwd").is_err());
    }
}

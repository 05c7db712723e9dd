//! A bar chart by minute. All its bars have one scale, which begins at zero.

use std::ops::Range;
use std::time::{Duration, UNIX_EPOCH};

use crate::words::clock;

/// The height of the picture, and the width of a minute in it.
const HEIGHT: u64 = 1_000;
const WIDTH: u64 = 100;
/// No bar is lower. Otherwise one failure among thousands of commits could not be seen.
const HEIGHT_MIN: u64 = 15;

#[derive(Debug)]
pub(super) struct Chart {
    pub(super) width: u64,
    pub(super) columns: Vec<Column>,
    /// The labels of the vertical axis: its top, its middle, and zero.
    pub(super) values: [String; 3],
    /// When the picture begins, its middle, and its end.
    pub(super) times: [String; 3],
}

/// The bars of one minute.
#[derive(Debug)]
pub(super) struct Column {
    pub(super) x: u64,
    /// Its numbers, in words.
    pub(super) title: String,
    pub(super) bars: Vec<Bar>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Bar {
    pub(super) class: &'static str,
    pub(super) y: u64,
    pub(super) height: u64,
}

/// The numbers of one minute.
pub(super) struct Stack {
    /// Since the Unix epoch.
    pub(super) minute: u64,
    pub(super) title: String,
    /// Each with its class in the stylesheet, from the bottom up.
    pub(super) parts: Vec<(&'static str, u64)>,
}

impl Chart {
    /// Draws the stacks of the minutes `shown`. `None` if there are none.
    pub(super) fn new(
        shown: &Range<u64>,
        stacks: impl Iterator<Item = Stack>,
        label: fn(u64) -> String,
    ) -> Option<Self> {
        let stacks: Vec<_> = stacks.filter(|one| shown.contains(&one.minute)).collect();
        let sum = |one: &Stack| one.parts.iter().map(|(_, number)| number).sum();
        let top = top(stacks.iter().map(sum).max()?);
        let column = |one: Stack| Column {
            x: (one.minute - shown.start) * WIDTH,
            bars: bars(&one.parts, top),
            title: one.title,
        };
        Some(Self {
            width: (shown.end - shown.start) * WIDTH,
            columns: stacks.into_iter().map(column).collect(),
            values: [top, top / 2, 0].map(label),
            times: [shown.start, shown.start.midpoint(shown.end), shown.end].map(time),
        })
    }
}

/// A minute since the Unix epoch as the time of day, such as `14:00`.
pub(super) fn time(minute: u64) -> String {
    clock(UNIX_EPOCH + Duration::from_secs(minute * 60))[..5].to_owned()
}

/// The lowest round number, with a round half, that is at least `most`.
fn top(most: u64) -> u64 {
    let unit = 10_u64.pow(most.saturating_sub(1).max(1).ilog10());
    most.max(1).next_multiple_of(2 * unit)
}

fn bars(parts: &[(&'static str, u64)], top: u64) -> Vec<Bar> {
    let mut y = HEIGHT;
    let drawn = parts.iter().filter(|(_, number)| *number > 0);
    let bar = |&(class, number): &(&'static str, u64)| {
        let height = (HEIGHT * number / top).max(HEIGHT_MIN);
        y = y.saturating_sub(height);
        Bar { class, y, height }
    };
    drawn.map(bar).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_axis_ends_at_a_round_number() {
        assert_eq!(
            [0, 1, 2, 3, 10, 11, 343, 1_000, 1_001].map(top),
            [2, 2, 2, 4, 10, 20, 400, 1_000, 2_000]
        );
    }

    #[test]
    fn all_bars_have_the_scale_of_the_minutes_that_are_shown() {
        let stack = |(minute, committed, failed)| Stack {
            minute,
            title: String::new(),
            parts: vec![("committed", committed), ("failed", failed)],
        };
        let stacks = [(9, 9_000, 0), (10, 300, 20), (12, 0, 1)].map(stack);
        let chart = Chart::new(&(10..20), stacks.into_iter(), |value| value.to_string()).unwrap();
        assert_eq!(chart.values, ["400", "200", "0"]);
        assert_eq!(chart.times, ["00:10", "00:15", "00:20"]);
        let bar = |class, y, height| Bar { class, y, height };
        let [busy, quiet] = &chart.columns[..] else {
            panic!("{chart:?}")
        };
        assert_eq!(
            busy.bars,
            [bar("committed", 250, 750), bar("failed", 200, 50)]
        );
        assert_eq!(
            (quiet.x, &quiet.bars[..]),
            (200, &[bar("failed", 985, 15)][..])
        );
    }
}

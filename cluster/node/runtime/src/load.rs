//! How busy this machine is, for a process that waits for another one on it.
//!
//! A process that mostly sleeps is woken on time while a busy one starves, so its own [`crate::slowdown`] shows nothing.

use std::time::Duration;

/// With more runnable threads for each processor, a node's responses are noticeably late.
const LOAD_PER_PROCESSOR_MAX: f64 = 4.0;
const FACTOR_MAX: f64 = 10.0;

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Load {
    average: f64,
    /// The average takes a minute to follow a change.
    runnable: f64,
    processors: usize,
}

impl Load {
    /// None if `/proc` can't be read.
    pub fn read() -> Option<Load> {
        let read = |path| std::fs::read_to_string(path).ok();
        Load::parse(&read("/proc/loadavg")?, &read("/proc/stat")?)
    }

    /// Counts all processors of the machine, also in a container, because the load is that of the machine too.
    fn parse(loadavg: &str, stat: &str) -> Option<Load> {
        let mut fields = loadavg.split([' ', '/']);
        Some(Load {
            average: fields.next()?.parse().ok()?,
            runnable: fields.nth(2)?.parse().ok()?,
            processors: stat.lines().filter(|line| line.starts_with("cpu") && !line.starts_with("cpu ")).count().max(1),
        })
    }

    fn factor_at(self, threads: f64) -> f64 {
        (threads / self.processors as f64 / LOAD_PER_PROCESSOR_MAX).clamp(1.0, FACTOR_MAX)
    }

    /// A region's own timers can make many threads runnable for a moment, so both figures must be high.
    pub fn warning(self) -> Option<String> {
        (self.factor_at(self.runnable.min(2.0 * self.average)) > 1.0).then(|| {
            format!(
                "the machine is overloaded: {} threads compete for {} processors, and the load average is {:.0}",
                self.runnable, self.processors, self.average
            )
        })
    }
}

/// How many times longer than on a quiet machine a wait may take.
pub fn factor() -> f64 {
    Load::read().map_or(1.0, |load| load.factor_at(load.runnable))
}

/// Like [`factor`], but it doesn't drop in a quiet moment. For a timeout that is evaluated repeatedly.
pub fn recent_factor() -> f64 {
    Load::read().map_or(1.0, |load| load.factor_at(load.runnable.max(load.average)))
}

pub fn stretch(timeout: Duration) -> Duration {
    timeout.mul_f64(factor())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_overload_is_reported() {
        let load = |loadavg| Load::parse(loadavg, "cpu  1 2\ncpu0 1\ncpu1 1\nintr 5\n").unwrap();
        let overloaded = load("69.80 30.00 12.00 72/900 4711\n");
        assert_eq!(overloaded.factor_at(overloaded.runnable), 9.0);
        assert_eq!(
            overloaded.warning().unwrap(),
            "the machine is overloaded: 72 threads compete for 2 processors, and the load average is 70"
        );
        assert_eq!(load("0.50 0.40 0.30 30/900 4711\n").warning(), None);
        assert_eq!(load("60.00 30.00 12.00 1/900 4711\n").warning(), None);
    }
}

//! Decides which waiting job runs next.

use std::collections::{HashMap, VecDeque};

pub(crate) const THREADS_MAX: usize = 8;
/// One account's slow input leaves half of the threads to the other accounts.
pub(crate) const ACCOUNT_THREADS_MAX: usize = THREADS_MAX / 2;
const WAITING_MAX: usize = 2048;
pub(crate) const ACCOUNT_WAITING_MAX: usize = 512;

pub(crate) struct Queue<J> {
    /// The accounts that have waiting jobs, in the order of their next turn.
    turns: VecDeque<(String, VecDeque<J>)>,
    running: HashMap<String, usize>,
}

impl<J> Queue<J> {
    pub(crate) fn new() -> Queue<J> {
        Queue { turns: VecDeque::new(), running: HashMap::new() }
    }

    /// Returns the job if there is no room for it.
    pub(crate) fn push(&mut self, account: &str, job: J) -> Result<(), J> {
        if self.turns.iter().map(|(_, jobs)| jobs.len()).sum::<usize>() >= WAITING_MAX {
            return Err(job);
        }
        match self.turns.iter_mut().find(|(owner, _)| owner == account) {
            Some((_, jobs)) if jobs.len() >= ACCOUNT_WAITING_MAX => return Err(job),
            Some((_, jobs)) => jobs.push_back(job),
            None => self.turns.push_back((account.to_owned(), VecDeque::from([job]))),
        }
        Ok(())
    }

    /// Takes a job of the account that has the fewest running. Call [`Queue::finish`] after it.
    pub(crate) fn start(&mut self) -> Option<(String, J)> {
        let running = self.turns.iter().map(|(account, _)| self.running.get(account).copied().unwrap_or(0));
        let (turn, _) = running.enumerate().filter(|(_, n)| *n < ACCOUNT_THREADS_MAX).min_by_key(|(_, n)| *n)?;
        let (account, mut jobs) = self.turns.remove(turn)?;
        let job = jobs.pop_front()?;
        if !jobs.is_empty() {
            self.turns.push_back((account.clone(), jobs));
        }
        *self.running.entry(account.clone()).or_default() += 1;
        Some((account, job))
    }

    pub(crate) fn finish(&mut self, account: &str) {
        match self.running.get_mut(account) {
            Some(running) if *running > 1 => *running -= 1,
            _ => drop(self.running.remove(account)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_account_with_many_jobs_does_not_delay_another() {
        let mut queue = Queue::new();
        (0..ACCOUNT_WAITING_MAX).for_each(|job| queue.push("busy", job).unwrap());
        assert_eq!(queue.push("busy", 7), Err(7));
        assert_eq!(std::iter::from_fn(|| queue.start()).count(), ACCOUNT_THREADS_MAX);
        queue.push("other", 0).unwrap();
        queue.finish("busy");
        assert_eq!(queue.start(), Some(("other".to_owned(), 0)));
        assert_eq!(queue.start(), Some(("busy".to_owned(), ACCOUNT_THREADS_MAX)));
        assert_eq!(queue.start(), None);
    }

    #[test]
    fn the_queue_of_all_accounts_is_bounded() {
        let mut queue = Queue::new();
        (0..WAITING_MAX).for_each(|job| queue.push(&(job % 8).to_string(), job).unwrap());
        assert_eq!(queue.push("other", 0), Err(0));
    }
}

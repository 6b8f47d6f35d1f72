//! How a request changes the switches of rehearsal mode. It does no I/O.

use breakwater_rehearsal::{Behaviours, Rehearsal};
use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Switching {
    /// Adds the behaviours to those that are on.
    On {
        behaviours: Behaviours,
        scale: Option<f64>,
        seed: Option<u64>,
    },
    Off(Behaviours),
    /// Removes an account's own switch, so that the region's applies to it.
    Inherit,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Change {
    /// None switches the region on, or the region and all accounts off.
    pub account: Option<AccountId>,
    pub switching: Switching,
    pub source: String,
}

impl Change {
    /// Returns all switches as they are afterwards. `any_seed` is used if the mode begins without one.
    pub(super) fn apply(&self, before: &[Rehearsal], now_unix_ms: i64, any_seed: u64) -> Vec<Rehearsal> {
        let find = |account: Option<&AccountId>| before.iter().find(|switch| switch.account.as_ref() == account);
        let current = find(self.account.as_ref()).or(find(None)).filter(|switch| !switch.behaviours.is_empty());
        // Nodes are known to have a change once they have its time.
        let changed_unix_ms = before.iter().map(|switch| switch.changed_unix_ms + 1).fold(now_unix_ms, i64::max);
        let changed = |switch: &Rehearsal, account, behaviours| Rehearsal {
            account,
            behaviours,
            changed_unix_ms,
            source: self.source.clone(),
            ..switch.clone()
        };
        let mut after: Vec<Rehearsal> =
            before.iter().filter(|switch| switch.account != self.account).cloned().collect();
        match self.switching {
            Switching::On { behaviours, scale, seed } => after.push(Rehearsal {
                account: self.account.clone(),
                behaviours: current.map_or(behaviours, |current| current.behaviours.with(behaviours)),
                scale: scale.or(current.map(|current| current.scale)).unwrap_or(1.0),
                seed: seed.or(current.map(|current| current.seed)).unwrap_or(any_seed),
                started_unix_ms: current.filter(|_| seed.is_none()).map_or(changed_unix_ms, |it| it.started_unix_ms),
                changed_unix_ms,
                source: self.source.clone(),
            }),
            Switching::Off(off) if self.account.is_none() => {
                let switch_off = |it: &Rehearsal| match it.behaviours.without(off) {
                    rest if rest == it.behaviours => it.clone(),
                    rest => changed(it, it.account.clone(), rest),
                };
                after = before.iter().map(switch_off).collect();
            }
            Switching::Off(off) => after.extend(match current {
                Some(current) => Some(changed(current, self.account.clone(), current.behaviours.without(off))),
                None => find(self.account.as_ref()).cloned(),
            }),
            Switching::Inherit => {}
        }
        // An empty switch is needed only to exempt an account from the region's.
        let is_region_on = after.iter().any(|switch| switch.account.is_none() && !switch.behaviours.is_empty());
        after.retain(|switch| is_region_on || !switch.behaviours.is_empty());
        after.sort_by(|a, b| a.account.cmp(&b.account));
        after
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: Option<&str> = Some("111122223333");

    fn names(names: &[&str]) -> Behaviours {
        Behaviours::parse(names).unwrap()
    }

    fn on(behaviours: &[&str], seed: Option<u64>) -> Switching {
        Switching::On { behaviours: names(behaviours), scale: None, seed }
    }

    fn after(steps: &[(Option<&str>, Switching)]) -> Vec<Rehearsal> {
        steps.iter().fold(Vec::new(), |before, (account, switching)| {
            let account = account.map(|account| account.parse().unwrap());
            Change { account, switching: switching.clone(), source: String::new() }.apply(&before, 100, 9)
        })
    }

    #[test]
    fn behaviours_add_up_and_only_a_seed_restarts_the_draws() {
        let added = after(&[(OWN, on(&["pages"], Some(7))), (OWN, on(&["duplicates"], None))]);
        assert_eq!(added[0].behaviours, names(&["pages", "duplicates"]));
        assert_eq!((added[0].seed, added[0].started_unix_ms, added[0].changed_unix_ms), (7, 100, 101));
        assert_eq!(after(&[(OWN, on(&["pages"], None)), (OWN, on(&["pages"], Some(9)))])[0].started_unix_ms, 101);
    }

    #[test]
    fn an_account_can_leave_the_rehearsal_of_the_region_and_join_it_again() {
        let mut steps = vec![(None, on(&["default"], None)), (OWN, Switching::Off(Behaviours::ALL))];
        for _ in 0..2 {
            let behaviours = Vec::from_iter(after(&steps).iter().map(|switch| switch.behaviours));
            assert_eq!(behaviours, [Behaviours::DEFAULT, Behaviours::default()]);
            steps.push((OWN, Switching::Off(Behaviours::ALL)));
        }
        steps.push((OWN, Switching::Inherit));
        assert_eq!(after(&steps).len(), 1);
    }

    #[test]
    fn switching_the_region_off_switches_every_account_off() {
        let mut steps = vec![(None, on(&["pages"], None)), (OWN, on(&["duplicates"], None))];
        steps.push((None, Switching::Off(names(&["pages"]))));
        assert_eq!(Vec::from_iter(after(&steps).iter().map(|switch| switch.behaviours)), [names(&["duplicates"])]);
        steps.push((None, Switching::Off(Behaviours::ALL)));
        assert_eq!(after(&steps), []);
    }
}

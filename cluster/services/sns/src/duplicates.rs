//! Rehearsal mode's `duplicates`: a standard topic delivers its messages out of order, and some of them twice.

use crate::record::{Message, MessageKind};
use breakwater_rehearsal::{Behaviour, Rehearsals};
use breakwater_types::AccountId;
use std::ops::RangeInclusive;
use std::time::Duration;

/// Each delivery waits this long, so later messages overtake it.
const FIRST_DELAYS: RangeInclusive<Duration> = Duration::ZERO..=Duration::from_secs(1);
const REPEAT_DELAYS: RangeInclusive<Duration> = Duration::ZERO..=Duration::from_secs(2);
const REPEAT_CHANCE: f64 = 0.2;

/// When one subscriber gets one message.
pub struct Schedule {
    pub first_delay: Duration,
    /// The time between a successful delivery and its duplicate, if it has one.
    pub repeat_delay: Option<Duration>,
}

impl Schedule {
    /// None if the behaviour is off, and for FIFO topics and confirmations.
    pub fn draw(rehearsals: &Rehearsals, message: &Message) -> Option<Schedule> {
        if message.order.is_some() || message.kind != MessageKind::Notification {
            return None;
        }
        let rehearsal = rehearsals.active(&message.scope.account, Behaviour::Duplicates)?;
        let mut draw = rehearsals.next_draw(&message.scope.account, Behaviour::Duplicates, &message.topic)?;
        let first_delay = rehearsal.scaled(draw.duration(&FIRST_DELAYS));
        let repeat_delay = draw.chance(REPEAT_CHANCE).then(|| rehearsal.scaled(draw.duration(&REPEAT_DELAYS)));
        Some(Schedule { first_delay, repeat_delay })
    }
}

/// Waits for a delay. Returns false as soon as the behaviour is switched off.
pub async fn wait(rehearsals: &Rehearsals, account: &AccountId, delay: Duration) -> bool {
    let mut changed = rehearsals.changed();
    let switched_off = changed.wait_for(|()| rehearsals.active(account, Behaviour::Duplicates).is_none());
    tokio::time::timeout(delay, switched_off).await.is_err()
}

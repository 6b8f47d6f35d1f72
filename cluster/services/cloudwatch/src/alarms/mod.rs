//! Alarms. [`evaluate`] says which state the values of a metric mean, [`watch`] asks it for all alarms, and [`transition`] writes what
//! follows of a new state.

pub mod change;
mod composite;
pub mod describe;
mod evaluate;
pub mod history;
mod message;
mod order;
pub mod put;
mod reason;
pub mod record;
pub mod rule;
pub mod tags;
mod transition;
pub mod watch;

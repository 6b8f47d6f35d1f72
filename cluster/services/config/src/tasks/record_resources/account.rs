//! What a step of a worker needs to read and write in its account.

use crate::prelude::*;
use crate::record::Recorder;
use crate::recorder::RecordingGroup;
use crate::writer::{Term, Writer};
use breakwater_meta::Entry;
use breakwater_meta::records::from_stored;
use breakwater_resources::Pass;
use breakwater_types::Scope;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;

const UNREADABLE_MAX: usize = 20;

/// Lists a record that can't be decoded in the task's status, which only has those of the last pass.
pub fn report<T: DeserializeOwned>(pass: &Pass, entry: &Entry) {
    pass.decode::<T>(entry);
}

type Report = fn(&Pass, &Entry);

/// The records that a worker has skipped. It has no [`Pass`] to report them to.
#[derive(Default)]
pub struct Unreadable(Mutex<Vec<(Entry, Report)>>);

impl Unreadable {
    pub fn decode<T: DeserializeOwned>(&self, entry: &Entry) -> Option<Versioned<T>> {
        let Ok(record) = from_stored(&entry.value) else {
            let mut all = self.0.lock();
            if all.len() < UNREADABLE_MAX && all.iter().all(|(other, _)| other.key != entry.key) {
                all.push((entry.clone(), report::<T>));
            }
            return None;
        };
        Some(Versioned { key: entry.key.to_vec(), revision: entry.mod_revision, record })
    }

    pub fn report(&self, pass: &Pass) {
        self.0.lock().iter().for_each(|(entry, report)| report(pass, entry));
    }

    pub fn clear(&self) {
        self.0.lock().clear();
    }
}

pub struct Account<'a> {
    pub ctx: &'a Context,
    pub scope: &'a Scope,
    pub term: &'a Term,
    pub unreadable: &'a Unreadable,
    pub recorder: Versioned<Recorder>,
    pub group: RecordingGroup,
}

impl Account<'_> {
    pub fn keys(&self) -> Keys<'_> {
        Keys(self.scope)
    }

    pub fn writer(&self) -> Writer<'_> {
        Writer::new(self.ctx, self.scope, &self.recorder.record.role).during(self.term)
    }
}

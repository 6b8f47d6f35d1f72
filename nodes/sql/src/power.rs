//! Whether a scenario has interrupted the power of a database's server on this host.

use breakwater_faults_contract::impairments::{self, ImpairmentRecord};
use breakwater_rehearsal::Rehearsals;
use breakwater_sql_contract::DatabaseRecord;
use breakwater_types::{SharedClock, Zone};

pub struct Power {
    pub zone: Option<Zone>,
    pub clock: SharedClock,
}

impl Power {
    pub fn is_off(&self, rehearsals: &Rehearsals, database: &DatabaseRecord) -> bool {
        let records: Vec<ImpairmentRecord> = rehearsals.records(impairments::PREFIX);
        impairments::is_powered_off(&records, &database.owner, self.zone.as_ref(), self.clock.unix_ms())
    }
}

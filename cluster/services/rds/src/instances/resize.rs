//! Changes of an instance's class and storage. The sql-nodes restart the servers, the standby first.

use crate::classes::Class;
use crate::parameter_groups::resolve::resolve;
use crate::prelude::*;
use breakwater_sql_contract::Size;

impl InstanceRecord {
    /// None if the class has no effect.
    pub fn size(&self) -> Option<Size> {
        Class::find(&self.class).filter(|_| self.is_sized).map(|class| class.size)
    }

    /// Whether the variables of formulas differ.
    pub fn is_resized_from(&self, before: &InstanceRecord) -> bool {
        (&self.class, self.storage_gb) != (&before.class, before.storage_gb)
    }
}

/// Carries a new class or storage size over to the database. `group` has the values of the instance's parameter group.
/// Needs format 8.
pub fn resize(
    before: &InstanceRecord,
    instance: &mut InstanceRecord,
    database: &mut DatabaseRecord,
    group: Vec<(String, String)>,
) {
    instance.is_sized |= instance.class != before.class;
    let (size, settings) = (instance.size(), resolve(group, instance));
    if size == database.size {
        instance.has_pending_parameters |= settings != database.settings;
        return;
    }
    (database.size, database.settings, database.resize) = (size, settings, Some(database.group.generation));
    // The restart is the reboot that static parameters wait for.
    instance.has_pending_parameters = false;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::instances::test_database;

    #[test]
    fn a_stored_instance_keeps_its_settings_until_its_class_changes() {
        let before = InstanceRecord { class: "db.m5.large".to_owned(), ..InstanceRecord::new("a", 0) };
        let (mut instance, mut database) = (InstanceRecord { storage_gb: 50, ..before.clone() }, test_database());
        resize(&before, &mut instance, &mut database, vec![]);
        assert!(database == test_database() && !instance.has_pending_parameters);
        "db.m5.xlarge".clone_into(&mut instance.class);
        resize(&before, &mut instance, &mut database, vec![]);
        assert_eq!((database.size.map(|size| size.vcpus), database.resize), (Some(4), Some(1)));
        assert!(database.settings.contains(&("max_connections".to_owned(), "1602".to_owned())));
    }
}

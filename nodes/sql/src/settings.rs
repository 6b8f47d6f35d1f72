//! A sql-node's settings.

use breakwater_node::{Common, Source};
use std::path::PathBuf;

#[derive(Clone, Debug)]
pub struct Settings {
    pub common: Common,
    /// The folder that contains `VERSION/bin`, as on Debian.
    pub postgresql: PathBuf,
}

impl Settings {
    pub fn read(source: &mut Source) -> Self {
        let common = Common::read(source);
        source.check(!common.control.is_empty(), "control: at least one control node is required");
        let default = PathBuf::from("/usr/lib/postgresql");
        Settings { postgresql: source.or("postgresql", default, "folder of PostgreSQL's versions"), common }
    }
}

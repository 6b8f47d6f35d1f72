//! What a visitor may see on the map, and do to hosts.

use crate::visitor::Visitor;
use breakwater_aws::authorize::About;
use breakwater_topology::View;
use breakwater_topology::model::{Host, Resource};

const DESCRIBE: &str = "breakwater:DescribeHosts";
pub const INJECT: &str = "breakwater:InjectFault";
pub const RESTORE: &str = "breakwater:RestoreHosts";

pub struct Permissions<'a> {
    pub visitor: &'a Visitor<'a>,
    /// The visitor may describe all hosts, and so sees everything that runs on them.
    pub sees_hosts: bool,
}

impl<'a> Permissions<'a> {
    pub fn of(visitor: &'a Visitor<'a>, view: &View) -> Permissions<'a> {
        let mut permissions = Permissions { visitor, sees_hosts: false };
        permissions.sees_hosts =
            !view.hosts.is_empty() && view.hosts.iter().all(|host| permissions.allows(DESCRIBE, host));
        permissions
    }

    pub fn host_arn(&self, name: &str) -> String {
        let console = self.visitor.console;
        format!("arn:aws:breakwater:{}:{}:host/{name}", console.region, console.map.first_account)
    }

    pub fn allows(&self, action: &'static str, host: &Host) -> bool {
        let about = About { conditions: &|_| {}, policy: None, caller: None, owner: None };
        self.visitor.session.person.account == self.visitor.console.map.first_account
            && self.visitor.may(action, &self.host_arn(host.name.as_str()), &about)
    }

    pub fn sees(&self, resource: &Resource) -> bool {
        let own = resource.access.as_ref().filter(|access| access.account == self.visitor.session.person.account);
        self.sees_hosts
            || own.is_some_and(|access| {
                let about = About {
                    conditions: &|keys| {
                        access.condition_keys.iter().for_each(|(key, value)| keys.set(key.clone(), value))
                    },
                    policy: None,
                    caller: None,
                    owner: None,
                };
                self.visitor.may(access.action, &access.arn, &about)
            })
    }

    pub fn visible<'v>(&self, view: &'v View) -> Vec<&'v Resource> {
        view.control_groups.iter().chain(view.resources.iter()).filter(|resource| self.sees(resource)).collect()
    }
}

//! What a visitor may see on the map, and do to hosts.

use crate::visitor::Visitor;
use breakwater_aws::authorize::About;
use breakwater_topology::model::{Host, Resource};
use breakwater_topology::timeline::Event;
use breakwater_topology::{View, rehearsal};
use std::collections::HashSet;
use std::sync::Arc;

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

    /// Without `sees_hosts`, those of the `visible` resources, and those that GetTimeline has of the account itself.
    pub fn events(&self, events: &[Arc<Event>], visible: &[&Resource]) -> Vec<Arc<Event>> {
        if self.sees_hosts {
            return events.to_vec();
        }
        let account = &self.visitor.session.person.account;
        let arn = format!("arn:aws:breakwater:{}:{account}:account/{account}", self.visitor.console.region);
        let about = About { conditions: &|_| {}, policy: None, caller: None, owner: None };
        let sees_account = self.visitor.may("breakwater:GetTimeline", &arn, &about);
        let ids: HashSet<&str> = visible.iter().map(|resource| resource.id.as_str()).collect();
        let is_own = |event: &Event| sees_account && !event.resource.is_empty() && rehearsal::concerns(event, account);
        events.iter().filter(|event| ids.contains(event.resource.as_str()) || is_own(event)).cloned().collect()
    }

    pub fn visible<'v>(&self, view: &'v View) -> Vec<&'v Resource> {
        view.control_groups.iter().chain(view.resources.iter()).filter(|resource| self.sees(resource)).collect()
    }
}

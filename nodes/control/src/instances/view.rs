//! What a host's profile comes to now: its role, and whether that lets EC2 assume it.

use super::Instances;
use super::association::Association;
use crate::service_roles::RoleAssumption;
use breakwater_guard::records::{self, InstanceProfile, Kind, Role};
use breakwater_types::instance::instance_id;
use breakwater_types::{AccountId, NodeName};

/// On whose behalf hosts get credentials.
const SERVICE: &str = "ec2.amazonaws.com";

pub struct View {
    pub account: AccountId,
    pub profile: Option<InstanceProfile>,
    pub role: Option<Role>,
    /// The role's trust policy lets EC2 assume it for this host.
    pub trusted: bool,
}

impl View {
    pub fn of(ctx: &Instances, host: &NodeName) -> View {
        let association = Association::of(&ctx.mirror, host);
        let account = association.as_ref().map_or_else(|| ctx.account.clone(), |a| a.account.clone());
        let profile = association.and_then(|a| {
            let entry = ctx.mirror.get(&records::key(&account, Kind::InstanceProfile, &a.profile))?;
            records::read::<InstanceProfile>(&entry.value).ok().filter(|profile| profile.id == a.profile_id)
        });
        let role = profile.as_ref().and_then(|profile| {
            let entry = ctx.mirror.get(&records::key(&account, Kind::Role, profile.role.as_ref()?))?;
            records::read::<Role>(&entry.value).ok()
        });
        let trusted = role.as_ref().is_some_and(|role| assuming(ctx, &account, role, host).is_trusted());
        View { account, profile, role, trusted }
    }

    pub fn role_arn(&self, role: &Role) -> String {
        records::arn(&self.account, Kind::Role, &role.path, &role.name)
    }

    /// Another one whenever the host has to hear of it.
    pub fn digest(&self) -> u64 {
        let profile = self.profile.as_ref().map_or("", |p| &p.id);
        let (id, name) = self.role.as_ref().map_or(("", ""), |r| (&r.id, &r.name));
        let text = format!("{} {profile} {id} {name} {}", self.account, self.trusted);
        // FNV-1a: the same in every build. Never 0, which is what a host knows that has heard nothing.
        text.bytes().fold(0xcbf2_9ce4_8422_2325, |h, b| (h ^ u64::from(b)).wrapping_mul(0x0100_0000_01b3)).max(1)
    }
}

/// EC2, which assumes the role of a host's profile.
pub fn assuming<'a>(ctx: &'a Instances, account: &'a AccountId, role: &'a Role, host: &NodeName) -> RoleAssumption<'a> {
    RoleAssumption {
        service: SERVICE,
        region: &ctx.region,
        account,
        role,
        source_arn: instance_arn(ctx, account, host),
        session_name: instance_id(&ctx.region, host),
        unix_ms: ctx.clock.unix_ms(),
    }
}

/// `arn:aws:ec2:us-east-1:111122223333:instance/i-…`.
pub fn instance_arn(ctx: &Instances, account: &AccountId, host: &NodeName) -> String {
    format!("arn:aws:ec2:{}:{account}:instance/{}", ctx.region, instance_id(&ctx.region, host))
}

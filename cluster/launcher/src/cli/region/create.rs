//! `breakwater region create`.

use super::access::TokenLife;
use crate::Settings;
use crate::backup::Description;
use crate::cli::RegionArgs;
use crate::cli::output::{say, step};
use crate::cli::restore::SourceOptions;
use crate::hints::Hints;
use crate::remote::founding;
use anyhow::{Context, Result, ensure};
use breakwater_identity::is_front_name;
use breakwater_membership::{Site, ZONES};
use breakwater_types::{AccountId, Region};
use clap::Args;
use ipnet::Ipv4Net;
use std::collections::BTreeSet;

#[derive(Args)]
pub struct Create {
    /// An unused /16, such as 10.213.0.0/16, which your network routes to the edges.
    #[arg(long, value_name = "CIDR", required_unless_present = "from")]
    endpoint_range: Option<Ipv4Net>,
    /// Your names for the three zones, as in the labels of Kubernetes nodes [default: az-a,az-b,az-c].
    #[arg(long, value_name = "A,B,C", value_delimiter = ',')]
    zones: Vec<String>,
    /// A DNS name of yours for the AWS endpoint, which its certificate should have.
    #[arg(long = "endpoint-name", value_name = "NAME")]
    endpoint_names: Vec<String>,
    /// AWS region name [default: us-east-1].
    #[arg(long, conflicts_with = "from")]
    region: Option<Region>,
    /// The 12-digit ID of the first account [default: 111122223333].
    #[arg(long, conflicts_with = "from")]
    account: Option<AccountId>,
    #[command(flatten)]
    token_life: TokenLife,
    /// Restore the backup in this folder or s3://BUCKET/PREFIX. The defaults of the options are then the backup's.
    #[arg(long, value_name = "TARGET", requires = "key")]
    from: Option<String>,
    #[command(flatten)]
    source: SourceOptions,
}

impl Create {
    fn site(&self, backup: Option<&Description>) -> Result<Site> {
        let defaults = Settings::new("");
        let settings = backup.map_or(&defaults, |backup| &backup.settings);
        let mut site = match backup.and_then(|backup| backup.roster.as_ref()) {
            Some(roster) => Site { fault_seconds_max: None, is_restoring: true, ..roster.site.clone() },
            None => Site {
                region: self.region.as_ref().unwrap_or(&settings.region).clone(),
                account: self.account.as_ref().unwrap_or(&settings.account).clone(),
                endpoint_range: self
                    .endpoint_range
                    .context("the backup of a region on one machine needs --endpoint-range")?,
                zone_labels: ZONES.map(str::to_owned),
                endpoint_names: Vec::new(),
                open_until_unix_s: 0,
                fault_seconds_max: None,
                is_restoring: backup.is_some(),
            },
        };
        if let Some(backup) = backup.filter(|backup| backup.has_public_addresses) {
            let range = backup
                .roster
                .as_ref()
                .map_or(format!("127.{}.0.0/16", settings.network), |it| it.site.endpoint_range.to_string());
            ensure!(
                self.endpoint_range.is_none_or(|chosen| chosen.to_string() == range),
                "the backup has public addresses in {range}, which can't change. Before the backup, stop the instances, \
                 release the Elastic IP addresses, and delete the load balancers and Beanstalk environments"
            );
        }
        if let Some(range) = self.endpoint_range {
            let is_unicast = (1..224).contains(&range.addr().octets()[0]) && !range.addr().is_link_local();
            ensure!(
                range.prefix_len() == 16 && range.trunc() == range && is_unicast,
                "--endpoint-range must be a /16 such as 10.213.0.0/16"
            );
            ensure!(range.addr().octets()[..2] != [172, 31], "172.31.0.0/16 is the range of default VPCs");
            site.endpoint_range = range;
        }
        if !self.zones.is_empty() {
            let labels = Vec::from_iter(self.zones.iter().map(|label| label.trim().to_owned()));
            let are_distinct =
                BTreeSet::from_iter(labels.iter().filter(|label| !label.is_empty())).len() == labels.len();
            site.zone_labels =
                labels.try_into().ok().filter(|_| are_distinct).context("--zones needs three different names")?;
        }
        for name in &self.endpoint_names {
            // A name without a dot could be a node's.
            ensure!(
                is_front_name(name) && name.trim_end_matches('.').contains('.'),
                "{name:?} is no DNS name with a domain"
            );
            site.endpoint_names.push(name.clone());
        }
        Ok(site)
    }

    pub fn run(&self, args: &RegionArgs) -> Result<()> {
        crate::names::must_fit("a region", &args.name)?;
        let root = args.folder()?;
        ensure!(!root.exists(), "{} exists: choose another --name", root.display());
        let restored = self.from.as_ref().map(|target| self.source.open(target)).transpose()?;
        let description = restored.as_ref().map(|(_, source)| &source.manifest.description);
        let site = self.site(description)?;
        restored.iter().try_for_each(|(_, source)| source.verify(&step))?;
        let names = founding::create(&root, &args.name, site, self.token_life.seconds(), restored)?;
        if !names.is_empty() {
            step(&format!(
                "the restore needs an empty host of the same kind and zone for each of: {}",
                names.join(", ")
            ));
        }
        let init = Hints::new(&root, &args.name, false).command("region init CONTROL_HOSTS");
        say(&format!("Start the hosts with the tokens in {}, and then run {init}.", root.join("tokens").display()));
        say(&format!(
            "KEEP A COPY of {}: without an operator's certificate, the region can't be managed.",
            root.display()
        ));
        Ok(())
    }
}

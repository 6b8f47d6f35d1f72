//! A control node's settings.

use breakwater_cache_contract::servers::Published;
use breakwater_identity::{FRONT_NAMES, is_front_name};
use breakwater_node::{Callers, Common, Source};
use breakwater_secretsmanager::Functions;
use breakwater_storage::{EngineKind, PowerLoss};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

const PERIOD_MS_MIN: u64 = 100;

#[derive(Clone, Debug)]
pub struct Settings {
    pub common: Common,
    pub front_port: u16,
    pub front_names: Vec<String>,
    /// Where clients reach databases.
    pub databases: breakwater_rds::Addresses,
    /// RDS defers changes without ApplyImmediately to the instance's maintenance window.
    pub maintenance_windows: bool,
    /// Where clients reach the first cluster of DAX; others have the ports after it.
    pub dax: SocketAddr,
    /// And of caches.
    pub caches: Published,
    pub ec2: breakwater_ec2::Settings,
    /// Where clients reach the region's services.
    pub url: String,
    /// The mail server for messages of SNS.
    pub smtp: Option<SocketAddr>,
    pub join_port: u16,
    pub engine: EngineKind,
    pub partitions_min: u32,
    pub table_scaling: breakwater_types::TableScaling,
    pub power_loss: PowerLoss,
    pub sqs: Option<String>,
    pub callers: Callers,
    pub instance_credentials_s: u32,
    /// How often trails get files of events.
    pub trail_files_every: Duration,
    /// How often they get digests of those files.
    pub trail_digests_every: Duration,
    /// How long events that happened before a trail was stopped may take to come.
    pub trail_stragglers: Duration,
    /// How often AWS Config delivers configuration history files.
    pub config_history_every: Duration,
    /// Of audit events; the oldest go first.
    pub audit_bytes_max: u64,
    /// Of metrics; the oldest become coarser, then go.
    pub metrics_bytes_max: u64,
    pub queues_bytes_max: u64,
    pub logs_bytes_max: u64,
    /// The free disk space that objects and backups never use. None: a share of the disk.
    pub disk_reserve_bytes: Option<u64>,
    pub session_key_period_s: u32,
    /// How often tables follow the state of their KMS keys.
    pub table_keys_every: Duration,
    pub functions: Functions,
    pub dax_nodes: Option<std::net::SocketAddrV4>,
    pub faults_allowed: bool,
}

impl Settings {
    /// Whether the region is on several machines, whose hosts have joined by token.
    pub fn is_joined(&self) -> bool {
        self.common.edge_keys.is_some()
    }

    pub fn control_nodes(&self) -> Vec<breakwater_types::NodeName> {
        self.common.control.iter().map(|node| node.name.clone()).collect()
    }

    pub fn read(source: &mut Source) -> Self {
        let common = Common::read(source);
        let front_port = source.or("front_port", 4566, "the region's AWS endpoint on this node");
        let names = FRONT_NAMES.map(str::to_owned).to_vec();
        let front_names: Vec<String> = source.or("front_names", names, "names and addresses that front doors have");
        source.check(front_names.iter().all(|n| is_front_name(n)), "front_names: one is neither a name nor an address");
        let join_port = source.or("join_port", 7401, "where hosts get their certificates");
        let engine = source.or("engine", "fjall".to_owned(), "storage engine: fjall or sled");
        let found = EngineKind::ALL.into_iter().find(|e| e.word() == engine);
        source.check(found.is_some(), "engine: neither fjall nor sled");
        source.check(common.control.iter().any(|c| c.name == common.name), "control: doesn't name this node");
        let lasts_s = source.or("instance_credentials_s", 21_600, "how long the credentials of hosts last, in seconds");
        source.check((10..=43_200).contains(&lasts_s), "instance_credentials_s: not between 10 and 43200");
        let files_ms: u64 = source.or("trail_files_every_ms", 300_000, "how often trails get files of events");
        source.check(files_ms >= PERIOD_MS_MIN, "trail_files_every_ms: too short");
        let digests_ms: u64 = source.or("trail_digests_every_ms", 3_600_000, "how often trails get digests of files");
        source.check(digests_ms >= PERIOD_MS_MIN, "trail_digests_every_ms: too short");
        let stragglers_ms: u64 =
            source.or("trail_stragglers_ms", 900_000, "how long a stopped trail's last events may take to come");
        let history_ms: u64 =
            source.or("config_history_every_ms", 300_000, "how often AWS Config delivers history files");
        source.check(history_ms >= PERIOD_MS_MIN, "config_history_every_ms: too short");
        let table_keys_s: u64 =
            source.or("table_keys_every_s", 10, "how often tables follow the state of their KMS keys");
        source.check(table_keys_s > 0, "table_keys_every_s: too short");
        let lines: Vec<String> =
            source.or("functions", vec![], "what rotates secrets, as NAME=http://HOST:PORT/PATH; for Lambda's ARNs");
        let functions = Functions::read(&lines);
        source.check(functions.is_ok(), "functions: one isn't NAME=http://HOST:PORT/PATH");
        let databases = SocketAddr::from((Ipv4Addr::LOCALHOST, 15_432));
        let first_public = Ipv4Addr::new(127, 77, 128, 1);
        let public = source.or("public_addresses", first_public.to_string(), "the first public address of instances");
        source.check(public.parse::<Ipv4Addr>().is_ok(), "public_addresses: not an IPv4 address");
        let public_addresses = public.parse().unwrap_or(first_public);
        let dax = SocketAddr::from((Ipv4Addr::LOCALHOST, 8_111));
        let caches = SocketAddr::from((Ipv4Addr::LOCALHOST, 16_379));
        let cache_addresses =
            source.optional("cache_addresses", "the first of the addresses that caches have of their own");
        // The addresses of databases follow those of caches. Earlier builds read node.toml too, so it has no new line.
        let after_caches = match cache_addresses {
            Some(IpAddr::V4(first)) if first.is_loopback() || common.edge_keys.is_some() => {
                Some(Ipv4Addr::from_bits(first.to_bits() + 256))
            }
            _ => None,
        };
        Settings {
            url: source.or("url", "http://127.0.0.1:4566".to_owned(), "where clients reach the region's services"),
            sqs: source.optional("sqs", "server that has the queues of SNS's subscriptions, as http://127.0.0.1:9324"),
            smtp: source.optional("smtp", "mail server for messages of SNS, as 127.0.0.1:25"),
            caches: Published {
                first: source.or("caches", caches, "where clients reach the first cache of ElastiCache; others follow"),
                own: cache_addresses,
            },
            ec2: breakwater_ec2::Settings {
                public_addresses,
                allows_unknown_images: source.or("unknown_images", true, "an unknown image id starts the base image"),
            },
            dax: source.or("dax", dax, "where clients reach the first cluster of DAX; others follow"),
            databases: breakwater_rds::Addresses {
                first: source.or("databases", databases, "where clients reach the first database; others follow"),
                own: after_caches,
            },
            maintenance_windows: source.or("maintenance_windows", false, "RDS honours ApplyImmediately=false"),
            dax_nodes: source.optional("dax_nodes", "where edges publish the first node of the first cluster of DAX"),
            faults_allowed: breakwater_control_hosts::read_faults_allowed(source),
            functions: functions.unwrap_or_default(),
            table_keys_every: Duration::from_secs(table_keys_s),
            instance_credentials_s: lasts_s,
            trail_files_every: Duration::from_millis(files_ms),
            trail_digests_every: Duration::from_millis(digests_ms),
            trail_stragglers: Duration::from_millis(stragglers_ms),
            config_history_every: Duration::from_millis(history_ms),
            audit_bytes_max: source.or("audit_bytes_max", 8 << 30, "bytes of audit events that are kept at most"),
            metrics_bytes_max: source.or("metrics_bytes_max", 4 << 30, "bytes of metrics that are kept at most"),
            queues_bytes_max: source.or(
                "queues_bytes_max",
                2 << 30,
                "bytes of messages from which sends are throttled",
            ),
            logs_bytes_max: source.or("logs_bytes_max", 8 << 30, "bytes of log events from which writes are throttled"),
            disk_reserve_bytes: source
                .optional("disk_reserve_bytes", "free disk space that objects and backups never use"),
            front_port,
            front_names,
            join_port,
            engine: found.unwrap_or(EngineKind::Fjall),
            table_scaling: breakwater_node::read_table_scaling(source),
            partitions_min: source.or("partitions_min", 1, "partitions of a new table at least"),
            power_loss: PowerLoss::new(
                source.or("hold_back_unsynced", false, "tests: what isn't synced dies with the process"),
                source.or("unsynced_seed", 0, "tests: a random part of it survives, by this seed; 0: nothing"),
            ),
            callers: Callers::read(source),
            session_key_period_s: source.or(
                "session_key_period_s",
                86_400,
                "how long a new key for session tokens is known before it seals, and then the next one is made",
            ),
            common,
        }
    }
}

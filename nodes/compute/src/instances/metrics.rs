//! Publishes each instance's use of CPU, network and volumes to CloudWatch, and exports it to Prometheus.

use super::blocking;
use crate::host::{Host, RunningInstance};
use crate::volumes;
use breakwater_compute_contract::instances::{Instance, Tags};
use breakwater_metrics::{MetricName, Unit};
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::Read;
use std::sync::Arc;
use std::time::{Duration, Instant};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
/// An instance can create any number of interfaces.
const INTERFACES_BYTES_MAX: u64 = 64 << 10;
const GROUP_TAG: &str = "aws:autoscaling:groupName";
const COUNTERS: [(&str, Unit); 8] = [
    ("NetworkIn", Unit::BYTES),
    ("NetworkPacketsIn", Unit::COUNT),
    ("NetworkOut", Unit::BYTES),
    ("NetworkPacketsOut", Unit::COUNT),
    ("EBSReadBytes", Unit::BYTES),
    ("EBSReadOps", Unit::COUNT),
    ("EBSWriteBytes", Unit::BYTES),
    ("EBSWriteOps", Unit::COUNT),
];

/// The names for Prometheus and the help texts of [`COUNTERS`].
const EXPORTED_COUNTERS: [(&str, &str); 8] = [
    ("instance_network_received_bytes", "Bytes that eth0 has received"),
    ("instance_network_received_packets", "Packets that eth0 has received"),
    ("instance_network_sent_bytes", "Bytes that eth0 has sent"),
    ("instance_network_sent_packets", "Packets that eth0 has sent"),
    ("instance_volume_read_bytes", "Bytes read from the attached volumes"),
    ("instance_volume_reads", "Reads from the attached volumes"),
    ("instance_volume_written_bytes", "Bytes written to the attached volumes"),
    ("instance_volume_writes", "Writes to the attached volumes"),
];

#[derive(Clone, Debug)]
struct Sample {
    pid: u32,
    vcpus: Option<u32>,
    memory_bytes: Option<u64>,
    taken: Instant,
    cpu_time: Duration,
    /// In the order of [`COUNTERS`].
    totals: [u64; 8],
}

/// The latest sample of each running instance, by id.
#[derive(Clone, Debug, Default)]
pub struct Exported(Arc<Mutex<BTreeMap<String, Sample>>>);

impl Collector for Exported {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let samples = self.0.lock();
        let mut family = |name: &str, help: &str, kind: MetricType, value_of: &dyn Fn(&Sample) -> Option<f64>| {
            let mut family = encoder.encode_descriptor(name, help, None, kind)?;
            for (id, value) in samples.iter().filter_map(|(id, sample)| Some((id, value_of(sample)?))) {
                let labels = [("instance_id", id.as_str())];
                let mut metric = family.encode_family(&labels)?;
                match kind {
                    MetricType::Counter => metric.encode_counter::<[(&str, &str); 0], f64, f64>(&value, None)?,
                    _ => metric.encode_gauge(&value)?,
                }
            }
            fmt::Result::Ok(())
        };
        let (counter, gauge) = (MetricType::Counter, MetricType::Gauge);
        family("instance_vcpus", "Virtual CPUs of the instance's type", gauge, &|sample| sample.vcpus.map(f64::from))?;
        family("instance_memory_bytes", "Memory in use", gauge, &|sample| Some(sample.memory_bytes? as f64))?;
        family("instance_cpu_seconds", "CPU time of this boot", counter, &|sample| {
            Some(sample.cpu_time.as_secs_f64())
        })?;
        for (n, (name, help)) in EXPORTED_COUNTERS.into_iter().enumerate() {
            family(name, help, counter, &|sample| Some(sample.totals[n] as f64))?;
        }
        Ok(())
    }
}

/// Returns the bytes and packets that `eth0` has received, then those that it has sent.
fn parse_interfaces(text: &str) -> Option<[u64; 4]> {
    let line = text.lines().find_map(|line| line.trim_start().strip_prefix("eth0:"))?;
    let column = |index| line.split_whitespace().nth(index)?.parse().ok();
    Some([column(0)?, column(1)?, column(8)?, column(9)?])
}

fn network_totals(pid: u32) -> Option<[u64; 4]> {
    let mut text = Vec::new();
    File::open(format!("/proc/{pid}/net/dev")).ok()?.take(INTERFACES_BYTES_MAX).read_to_end(&mut text).ok()?;
    parse_interfaces(&String::from_utf8_lossy(&text))
}

fn sample(host: &Host, instance: &RunningInstance) -> Option<Sample> {
    let [bytes_in, packets_in, bytes_out, packets_out] = network_totals(instance.pid).unwrap_or_default();
    let io = volumes::io_counters(host, &instance.id);
    let cgroup = host.instances.cgroup(&instance.id);
    Some(Sample {
        pid: instance.pid,
        vcpus: host.view.get::<Instance>(&instance.account, &instance.id).map(|record| record.vcpus),
        memory_bytes: cgroup.memory_bytes(),
        taken: Instant::now(),
        cpu_time: cgroup.cpu_time()?,
        totals: [bytes_in, packets_in, bytes_out, packets_out, io.read_bytes, io.reads, io.written_bytes, io.writes],
    })
}

fn publish(host: &Host, instance: &RunningInstance, previous: &Sample, current: &Sample) {
    let Some(record) = host.view.get::<Instance>(&instance.account, &instance.id) else { return };
    let tags = host.view.get::<Tags>(&instance.account, &instance.id);
    let group = tags.as_ref().and_then(|record| record.tags.get(GROUP_TAG));
    let add = |name: &str, unit: Unit, value: f64| {
        let of_group = group.map(|group| ("AutoScalingGroupName", group.as_str()));
        for dimension in [("InstanceId", instance.id.as_str())].into_iter().chain(of_group) {
            host.metrics.add(MetricName::new(&instance.account, "AWS/EC2", name, &[dimension]), unit, value);
        }
    };
    let available_s = (current.taken - previous.taken).as_secs_f64() * f64::from(record.vcpus.max(1));
    let share = current.cpu_time.saturating_sub(previous.cpu_time).as_secs_f64() / available_s;
    add("CPUUtilization", Unit::PERCENT, (share.min(1.0) * 10_000.0).round() / 100.0);
    for ((name, unit), (before, total)) in COUNTERS.into_iter().zip(previous.totals.into_iter().zip(current.totals)) {
        // A total decreases when a volume is detached, which isn't activity in this interval.
        add(name, unit, total.saturating_sub(before) as f64);
    }
}

/// Takes a first sample of each new boot, and publishes those whose last sample is old enough.
fn update(host: &Host, mut samples: BTreeMap<String, Sample>) -> BTreeMap<String, Sample> {
    let running = host.running.borrow().clone();
    let update = |instance: RunningInstance| {
        let current = match samples.remove(&instance.id).filter(|previous| previous.pid == instance.pid) {
            Some(previous) if previous.taken.elapsed() < SAMPLE_INTERVAL / 2 => previous,
            Some(previous) => {
                sample(host, &instance).inspect(|current| publish(host, &instance, &previous, current))?
            }
            None => sample(host, &instance)?,
        };
        Some((instance.id, current))
    };
    running.into_values().filter_map(update).collect()
}

pub async fn run(host: Arc<Host>) {
    let mut running = host.running.subscribe();
    let mut samples = BTreeMap::new();
    loop {
        let is_idle = running.borrow_and_update().is_empty();
        let sampled = host.clone();
        samples = blocking(move || Ok(update(&sampled, samples))).await.unwrap_or_default();
        host.instances.exported.0.lock().clone_from(&samples);
        tokio::select! {
            _ = running.changed() => {}
            () = tokio::time::sleep(SAMPLE_INTERVAL), if !is_idle => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_eth0_is_counted() {
        let text = "Inter-| Receive\n    lo: 1 1 0 0 0 0 0 0 1 1\n veth0: 2 2 0 0 0 0 0 0 2 2\n  eth0:900 9 0 0 0 0 0 0 400 4 0\n";
        assert_eq!(parse_interfaces(text), Some([900, 9, 400, 4]));
        assert_eq!(parse_interfaces("  eth0: 900 9"), None);
    }
}

//! Runs rollouts against a simulated group. The rollout is stored and read again before each decision.

use super::super::fleet::Progress;
use super::*;
use breakwater_meta::records::{from_stored, to_stored};

const OLD: u64 = 1;
const NEW: u64 = 2;
const TICK_MS: i64 = 1_000;
const POLICIES: [Policy; 3] = [Policy::Rolling, Policy::RollingWithAdditionalBatch, Policy::Immutable];

#[derive(Clone, Copy, PartialEq)]
enum Version {
    Good,
    FailsToStart,
    FailsHealthCheck,
    Hangs,
}

struct Simulation {
    fleet: Fleet,
    version: Version,
    now_unix_ms: i64,
    launched: usize,
    serving_min: usize,
    /// The instances that were assigned the new deployment.
    touched: Vec<String>,
}

fn strategy(policy: Policy, batch_size: BatchSize) -> Strategy {
    Strategy { policy, batch_size, ignores_health: false, timeout_ms: 60_000 }
}

fn progress(deployment_id: u64, status: DeploymentStatus, now_unix_ms: i64) -> Option<Progress> {
    let error = (status == DeploymentStatus::Failed).then(|| "ImportError".to_owned());
    Some(Progress { deployment_id, status, error, received_unix_ms: now_unix_ms, changed_unix_ms: now_unix_ms })
}

impl Simulation {
    fn new(count: u32, version: Version) -> Simulation {
        let fleet = Fleet { desired: count, size_max: count, is_balanced: true, members: Vec::new() };
        let mut simulation =
            Simulation { fleet, version, now_unix_ms: 0, launched: 0, serving_min: usize::MAX, touched: Vec::new() };
        simulation.launch();
        for member in &mut simulation.fleet.members {
            (member.target, member.progress) = (Target::Healthy, progress(OLD, DeploymentStatus::Succeeded, 0));
        }
        simulation
    }

    fn launch(&mut self) {
        while self.fleet.size() < self.fleet.desired {
            self.launched += 1;
            let id = format!("i-{}", self.launched);
            self.fleet.members.push(Member { id, is_running: true, target: Target::Initial, ..Member::default() });
        }
    }

    fn tick(&mut self, rollout: &Rollout) {
        self.now_unix_ms += TICK_MS;
        let mut serving = 0;
        for member in &mut self.fleet.members {
            let is_new = rollout.is_assigned(&member.id);
            if !is_new && rollout.is_expected(&member.id) {
                continue;
            }
            if is_new && !self.touched.contains(&member.id) {
                self.touched.push(member.id.clone());
            }
            let (id, version) = if is_new { (NEW, self.version) } else { (OLD, Version::Good) };
            let has_begun = member.progress.as_ref().is_some_and(|progress| progress.deployment_id == id);
            let status = match version {
                _ if !has_begun => DeploymentStatus::Running,
                Version::Good | Version::FailsHealthCheck => DeploymentStatus::Succeeded,
                Version::FailsToStart => DeploymentStatus::Failed,
                Version::Hangs => DeploymentStatus::Running,
            };
            let is_restarted_in_service = !has_begun && member.target == Target::Healthy;
            assert!(!(is_restarted_in_service && rollout.drains), "{} is restarted while it gets requests", member.id);
            member.progress = progress(id, status, self.now_unix_ms);
            let passes = status == DeploymentStatus::Succeeded && version == Version::Good;
            member.target = match &member.target {
                Target::Absent | Target::Draining => Target::Absent,
                Target::Initial | Target::Healthy if passes => Target::Healthy,
                _ => Target::Unhealthy("Health checks failed".to_owned()),
            };
            serving += usize::from(member.target == Target::Healthy);
        }
        self.serving_min = self.serving_min.min(serving);
        self.launch();
    }

    fn act(&mut self, action: Action) {
        let mut set = |ids: &[String], target: Target| {
            let members = self.fleet.members.iter_mut().filter(|member| ids.contains(&member.id));
            members.for_each(|member| member.target = target.clone());
        };
        match action {
            Action::Deregister(ids) => set(&ids, Target::Draining),
            Action::Register(ids) => set(&ids, Target::Initial),
            Action::SetCapacity { desired, size_max } => {
                (self.fleet.desired, self.fleet.size_max) = (desired, size_max)
            }
            Action::Terminate(instances) => {
                for (id, decrements) in instances {
                    self.fleet.members.retain(|member| member.id != id);
                    self.fleet.desired -= u32::from(decrements);
                }
            }
        }
    }

    /// Returns the last decision, or None after `decisions_max` of them.
    fn run(&mut self, rollout: &mut Rollout, decisions_max: usize) -> Option<Decision> {
        for _ in 0..decisions_max {
            *rollout = from_stored(&to_stored(rollout).unwrap()).unwrap();
            match rollout.decide(&self.fleet, self.now_unix_ms) {
                Decision::Act(action) => self.act(action),
                Decision::Wait | Decision::Advanced(_) => {}
                last => return Some(last),
            }
            self.tick(rollout);
        }
        None
    }

    /// Does what the worker does: deploy, shrink, and roll back unless the deployment has succeeded.
    fn deploy(&mut self, strategy: Strategy, decisions_max: usize) -> Option<Decision> {
        let mut rollout = Rollout::new(NEW, &self.fleet, strategy);
        let last = self.run(&mut rollout, decisions_max);
        let has_succeeded = last == Some(Decision::Succeeded);
        while let Some(action) = rollout.shrink(&self.fleet, has_succeeded) {
            self.act(action);
        }
        if !has_succeeded {
            assert_eq!(self.run(&mut rollout.reversed(OLD), 1_000), Some(Decision::Succeeded));
        }
        last
    }

    fn assert_all_serve(&self, deployment_id: u64, count: u32) {
        assert_eq!((self.fleet.size(), self.fleet.desired, self.fleet.size_max), (count, count, count));
        for member in &self.fleet.members {
            let progress = member.progress.as_ref().unwrap();
            assert_eq!((progress.deployment_id, &member.target), (deployment_id, &Target::Healthy), "{}", member.id);
        }
    }
}

#[test]
fn each_policy_keeps_the_capacity_that_it_promises() {
    for (policy, serving_min, launched) in [
        (Policy::AllAtOnce, 0, 5),
        (Policy::Rolling, 3, 5),
        (Policy::RollingWithAdditionalBatch, 5, 7),
        (Policy::Immutable, 5, 10),
    ] {
        let mut simulation = Simulation::new(5, Version::Good);
        assert_eq!(simulation.deploy(strategy(policy, BatchSize::Percentage(30)), 1_000), Some(Decision::Succeeded));
        simulation.assert_all_serve(NEW, 5);
        assert_eq!((simulation.serving_min, simulation.launched), (serving_min, launched), "{policy:?}");
    }
}

#[test]
fn a_broken_version_stops_at_its_first_batch_and_never_takes_all_instances() {
    for version in [Version::FailsToStart, Version::FailsHealthCheck, Version::Hangs] {
        for (policy, count) in POLICIES.into_iter().flat_map(|policy| [(policy, 1), (policy, 2), (policy, 4)]) {
            for (batch_size, touched_max) in [(BatchSize::Fixed(1), 1), (BatchSize::Percentage(100), 4)] {
                let mut simulation = Simulation::new(count, version);
                let last = simulation.deploy(strategy(policy, batch_size), 5_000);
                assert!(matches!(last, Some(Decision::Failed(_))), "{policy:?} {count}: {last:?}");
                simulation.assert_all_serve(OLD, count);
                assert!(simulation.serving_min >= 1 && simulation.touched.len() <= touched_max, "{policy:?} {count}");
            }
        }
    }
}

#[test]
fn an_abort_after_any_decision_restores_the_previous_deployment() {
    for policy in POLICIES {
        for decisions in 0.. {
            let mut simulation = Simulation::new(3, Version::Good);
            if simulation.deploy(strategy(policy, BatchSize::Fixed(1)), decisions).is_some() {
                break;
            }
            simulation.assert_all_serve(OLD, 3);
            assert!(simulation.serving_min >= 2, "{policy:?} after {decisions}");
        }
    }
}

#[test]
fn a_failed_deployment_to_all_at_once_is_rolled_back_with_the_instances_error() {
    let mut simulation = Simulation::new(1, Version::FailsToStart);
    let last = simulation.deploy(strategy(Policy::AllAtOnce, BatchSize::Fixed(1)), 1_000);
    let error = "[Instance: i-1] Command failed on instance. ImportError".to_owned();
    assert_eq!(last, Some(Decision::Failed(vec![error])));
    simulation.assert_all_serve(OLD, 1);
}

#[test]
fn ignored_health_checks_do_not_fail_a_deployment() {
    let mut simulation = Simulation::new(1, Version::FailsHealthCheck);
    let strategy = Strategy { ignores_health: true, ..strategy(Policy::Rolling, BatchSize::Fixed(1)) };
    assert_eq!(simulation.deploy(strategy, 1_000), Some(Decision::Succeeded));
}

#[test]
fn an_instance_that_is_launched_meanwhile_gets_the_new_deployment_too() {
    let mut simulation = Simulation::new(3, Version::Good);
    let mut rollout = Rollout::new(NEW, &simulation.fleet, strategy(Policy::Rolling, BatchSize::Fixed(1)));
    assert_eq!(simulation.run(&mut rollout, 3), None);
    simulation.act(Action::Terminate(vec![("i-3".to_owned(), false)]));
    assert_eq!(simulation.run(&mut rollout, 1_000), Some(Decision::Succeeded));
    simulation.assert_all_serve(NEW, 3);
    assert!(rollout.is_leader("i-1") && rollout.is_assigned("i-4"));
}

#[test]
fn a_group_that_launches_nothing_fails_the_deployment() {
    let fleet = Fleet { desired: 1, size_max: 1, ..Fleet::default() };
    let mut rollout = Rollout::for_new_instances(NEW, &fleet, 0, 60_000);
    let decisions = [0, 1, LAUNCH_TIMEOUT_MS + 1].map(|now_unix_ms| rollout.decide(&fleet, now_unix_ms));
    assert_eq!(decisions, [Decision::Advanced(None), Decision::Wait, Decision::LaunchFailed]);
}

//! Recordings of typical applications, with the results and causes that they must get.

use crate::{
    Entry, ErrorKind, ErrorLimit, Evaluation, Failure, Limits, Outcome, Progress, Recording, Report, Sample, Scenario,
    Status,
};

const LIMITS: Limits = Limits { errors: None, pause_s: None, recovery_s: 60.0, hung: 0 };
const FAULT_S: f64 = 3.0;
const OUTAGE_END_S: f64 = 90.0;
const SILENCE: &str = "Silence: no TCP timeouts";
const GAVE_UP: &str = "The outage is longer than the retries";

/// The duration and the result of a request. None if it never ends.
type Response = Option<(f64, Result<(), Failure>)>;

const QUICK: Response = Some((0.01, Ok(())));

fn status(duration_s: f64, status: u16, body: &str) -> Response {
    Some((duration_s, Err(Failure::new(ErrorKind::Status(status), body.as_bytes()))))
}

/// Sends five requests a second until the scenario is decided. `respond` gets the start of each request after the fault.
fn record(scenario: Scenario, respond: impl Fn(f64) -> Response) -> Recording {
    let until = |end_s: u32| {
        let end_s = f64::from(end_s);
        let starts = (0..).map(|index| f64::from(index) / 5.0).take_while(|start_s| *start_s < end_s);
        let samples = starts.map(|start_s| {
            let response = if start_s < FAULT_S { QUICK } else { respond(start_s) };
            let end = response.map(|(duration_s, result)| (start_s + duration_s, result));
            Sample { start_s, end: end.filter(|(at_s, _)| *at_s <= end_s) }
        });
        let samples = samples.collect();
        Recording {
            samples,
            timeout_s: 30.0,
            fault_s: FAULT_S,
            outage_end_s: OUTAGE_END_S,
            end_s,
            ..Recording::default()
        }
    };
    let is_decided = |recording: &Recording| Progress::of(scenario, recording, &LIMITS) == Progress::Decided;
    (90..300).map(until).find(is_decided).unwrap()
}

fn evaluate(scenario: Scenario, respond: impl Fn(f64) -> Response) -> Evaluation {
    Evaluation::new(scenario, record(scenario, respond), &LIMITS, &[])
}

fn titles(evaluation: &Evaluation) -> Vec<&str> {
    evaluation.causes.iter().map(|cause| cause.title).collect()
}

#[test]
fn an_application_outside_the_region_is_to_blame_for_requests_that_hang_in_a_zone_s_outage() {
    let hung = |is_outside_region| {
        let recording = record(Scenario::DatabaseFailover, |start_s| QUICK.filter(|_| start_s > FAULT_S + 1.0));
        crate::Analysis::new(Scenario::ZonePower, &Recording { is_outside_region, ..recording }).hung
    };
    assert_eq!([hung(true), hung(false)], [6, 0]);
}

/// Retries for `retries_s`, behind a load balancer with an idle timeout of 60 s.
fn retrying(retries_s: f64, start_s: f64) -> Response {
    match (OUTAGE_END_S - start_s).max(0.0) + 0.01 {
        wait_s if wait_s < retries_s.min(60.0) => Some((wait_s, Ok(()))),
        _ if retries_s < 60.0 => status(retries_s, 503, "no database"),
        _ => status(60.0, 504, ""),
    }
}

/// Its first three requests take connections that have gone silent.
fn fragile(start_s: f64) -> Response {
    if start_s < 3.5 { status(60.0, 504, "") } else { retrying(15.0, start_s) }
}

#[test]
fn silence_is_found_although_a_load_balancer_ends_the_requests_during_the_outage() {
    let evaluation = evaluate(Scenario::DatabaseFailover, fragile);
    assert_eq!(evaluation.violations, ["3 requests hung, over 0 (--max-hung)"]);
    assert_eq!(titles(&evaluation), [SILENCE, GAVE_UP]);
    assert!(evaluation.causes[1].explanation.starts_with("The outage lasted 87 s. The application gave up after 15 s"));
    assert_eq!(evaluation.analysis.pause_s.round(), 87.0);
}

#[test]
fn an_open_request_is_awaited_after_the_recovery_and_then_counts_as_hung() {
    let evaluation = evaluate(Scenario::DatabaseLoss, |start_s| if start_s == 91.0 { None } else { QUICK });
    assert_eq!((evaluation.analysis.hung, evaluation.recording.end_s), (1, 150.0));
    assert!(evaluation.has_recovered());
    assert_eq!(titles(&evaluation), [SILENCE]);
}

#[test]
fn applications_that_wait_or_fail_quickly_pass_without_waiting_for_the_limit() {
    let patient = evaluate(Scenario::DatabaseFailover, |start_s| retrying(150.0, start_s));
    assert_eq!(titles(&patient), ["Requests waited longer than their client"]);
    let quick =
        evaluate(Scenario::DatabaseFailover, |start_s| retrying(if start_s < 4.0 { 35.0 } else { 0.1 }, start_s));
    assert_eq!(titles(&quick), [GAVE_UP, titles(&patient)[0]]);
    let without_zone = evaluate(Scenario::ZonePower, |start_s| retrying(150.0, start_s));
    assert_eq!(titles(&without_zone), titles(&patient));
    for evaluation in [patient, quick, without_zone] {
        assert!(evaluation.violations.is_empty() && evaluation.recording.end_s < 97.0);
    }
}

#[test]
fn a_load_that_does_not_notice_a_failover_is_questioned() {
    assert_eq!(titles(&evaluate(Scenario::DatabaseFailover, |_| QUICK)), ["The load may not use the database"]);
}

#[test]
fn requests_to_a_dead_target_are_errors_but_have_not_hung() {
    let evaluation = evaluate(Scenario::InstanceLoss, |start_s| match start_s {
        89.0 => None,
        ..OUTAGE_END_S if start_s.fract() == 0.0 => status(10.0, 504, ""),
        _ => QUICK,
    });
    assert!(evaluation.violations.is_empty() && evaluation.recording.end_s < 97.0);
    assert_eq!(titles(&evaluation), ["The load balancer used a dead target"]);
}

#[test]
fn an_application_of_which_one_server_keeps_failing_has_not_recovered() {
    let half = |body| move |start_s: f64| if start_s.fract() < 0.5 { status(0.01, 500, body) } else { QUICK };
    let evaluation = evaluate(Scenario::CacheFailover, half("READONLY You can't write against a read only replica."));
    assert_eq!(evaluation.violations, ["no recovery within 60 s (--max-recovery)"]);
    assert_eq!(titles(&evaluation)[0], "READONLY: writes go to a replica");
    assert_eq!(titles(&evaluate(Scenario::DatabaseFailover, half("oops"))), ["No recovery", GAVE_UP]);
    let recording = record(Scenario::ZonePower, |_| None);
    let evaluation = Evaluation::new(Scenario::ZonePower, recording, &LIMITS, &["orders".to_owned()]);
    assert_eq!(titles(&evaluation), ["A single point of failure"]);
}

#[test]
fn each_limit_is_applied() {
    let recording = record(Scenario::ApiOutage, |start_s| if start_s < 115.0 { status(0.01, 500, "") } else { QUICK });
    let violations = |scenario, limits| Evaluation::new(scenario, recording.clone(), &limits, &[]).violations;
    let errors = |text: &str| Limits { errors: Some(text.parse().unwrap()), ..LIMITS };
    for limits in [LIMITS, errors("560"), errors("95%"), Limits { pause_s: Some(113.0), ..LIMITS }] {
        assert!(violations(Scenario::ApiOutage, limits).is_empty());
    }
    let strict = Limits { recovery_s: 10.0, pause_s: Some(100.0), ..errors("90%") };
    let expected = [
        "recovery took 25 s, over 10 s (--max-recovery)",
        "560 of 590 requests failed, over 90 % (--max-errors)",
        "a pause of 112 s, over 100 s (--max-pause)",
    ];
    assert_eq!(violations(Scenario::ApiOutage, strict), expected);
    assert_eq!(violations(Scenario::Steady, LIMITS), ["560 of 590 requests failed, over 0 (--max-errors)"]);
    assert!(["-1", "NaN%", "101%", "1.5", ""].iter().all(|text| text.parse::<ErrorLimit>().is_err()));
}

fn report(outcomes: Vec<Outcome>, text: &str) -> Report {
    let entry = |(scenario, outcome)| Entry { scenario, fault: text.to_owned(), outcome, notes: vec![text.to_owned()] };
    Report {
        subject: text.to_owned(),
        started: "2026-01-31T09:30:00".to_owned(),
        duration_s: 100.0,
        account: "111122223333".to_owned(),
        scale: 1.0,
        seed: 7,
        rate: 5.0,
        timeout_s: 30.0,
        limits: LIMITS,
        resources: vec![("Tables", vec![text.to_owned()])],
        entries: Scenario::all().skip(1).zip(outcomes).map(entry).collect(),
    }
}

#[test]
fn a_rehearsal_passes_only_if_a_scenario_ran_and_none_is_missing() {
    let passed = || Outcome::Evaluated(Box::new(evaluate(Scenario::DatabaseFailover, |_| QUICK)));
    let skipped = || Outcome::Skipped(String::new());
    assert_eq!(report(vec![passed(), skipped()], "").status(), Status::Passed);
    assert_eq!(report(vec![passed(), Outcome::NotRun(String::new())], "").status(), Status::NotRun);
    assert_eq!(report(vec![skipped()], "").status(), Status::NotRun);
}

#[test]
fn markup_and_control_characters_stay_text_in_all_reports() {
    let text = "</samp><script>\"&]]>\u{1b}[2J\0\u{ffff}";
    let mut recording = record(Scenario::DatabaseFailover, fragile);
    recording.examples.insert(Failure::new(ErrorKind::Status(503), b""), text.to_owned());
    let failed = Outcome::Evaluated(Box::new(Evaluation::new(Scenario::DatabaseFailover, recording, &LIMITS, &[])));
    let report = report(vec![failed, Outcome::Skipped(text.to_owned()), Outcome::NotRun(text.to_owned())], text);
    let expected = r#"</samp><script>"&]]>\u{1b}[2J\u{0}\u{ffff}"#;
    assert!(report.text().contains(&format!("HTTP 503: {expected}")));
    assert!(!report.html().contains("<script") && report.html().contains("&lt;script&gt;"));
    assert!(!(report.text() + &report.html()).contains(['\u{1b}', '\0']));

    let xml = report.junit();
    let document = roxmltree::Document::parse(&xml).unwrap();
    let element = |name: &str| document.descendants().find(|node| node.has_tag_name(name)).unwrap();
    let counts = ["tests", "failures", "errors", "skipped"].map(|name| element("testsuite").attribute(name).unwrap());
    assert_eq!(counts, ["3", "1", "1", "1"]);
    assert_eq!(element("skipped").attribute("message"), Some(expected));
    assert!(element("failure").text().unwrap().contains(SILENCE));
}

#[test]
fn the_page_does_not_grow_with_the_load() {
    let mut recording = record(Scenario::DatabaseFailover, fragile);
    let size = |recording: &Recording| {
        let evaluation = Evaluation::new(Scenario::DatabaseFailover, recording.clone(), &LIMITS, &[]);
        report(vec![Outcome::Evaluated(Box::new(evaluation))], "").html().len()
    };
    let before = size(&recording);
    recording.samples = recording.samples.iter().flat_map(|sample| [*sample; 40]).collect();
    assert!(size(&recording) < before + 100);
}

#[test]
fn scenarios_are_found_by_their_names() {
    for (position, scenario) in Scenario::all().enumerate() {
        assert_eq!((scenario as usize, scenario.name().parse()), (position, Ok(scenario)));
    }
}

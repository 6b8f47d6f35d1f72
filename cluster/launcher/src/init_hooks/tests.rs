//! tests/clients/region/test_init_hooks.py tests the hooks with a region.

use super::discovery::{Discovery, HookKind, discover};
use super::overlay::Overlay;
use super::{process, stacks};
use crate::pid_file;
use anyhow::Result;
use breakwater_runtime::load;
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

const TEMPLATE: &str = "Resources:\n  Topic:\n    Type: AWS::SNS::Topic\n";
const TIMEOUT: Duration = Duration::from_secs(120);

struct Folder(PathBuf);

impl Folder {
    fn with(files: &[(&str, &[u8])]) -> Folder {
        let folder = Folder(std::env::temp_dir().join(format!("breakwater-hooks-{:x} $x", rand::random::<u64>())));
        fs::create_dir_all(folder.hooks()).unwrap();
        for (name, content) in files {
            let path = folder.hooks().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, content).unwrap();
        }
        folder
    }

    fn hooks(&self) -> PathBuf {
        self.0.join("hooks")
    }

    fn discover(&self) -> Result<Discovery> {
        discover(&[self.hooks()])
    }

    fn error(&self) -> String {
        format!("{:#}", self.discover().err().unwrap())
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

fn names(discovery: &Discovery) -> Vec<&str> {
    discovery.hooks.iter().map(|hook| hook.name.as_str()).collect()
}

/// As it is, and in the ways in which Windows saves it.
fn encodings(text: &str) -> [Vec<u8>; 5] {
    let crlf = text.replace('\n', "\r\n");
    let marked = format!("\u{feff}{crlf}");
    let utf16 = |unit: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(unit).collect();
    [text.into(), crlf.into(), marked.clone().into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]
}

fn run_shell(script: &str, timeout: Duration) -> (Result<(), String>, String) {
    let mut command = Command::new("sh");
    command.args(["-c", script]);
    let mut output = Vec::new();
    let result = process::run(command, timeout, &mut output).map_err(|error| format!("{error:#}"));
    (result, String::from_utf8(output).unwrap())
}

fn wait_until(condition: impl Fn() -> bool) {
    let deadline = Instant::now() + load::stretch(Duration::from_secs(20));
    while !condition() {
        assert!(Instant::now() < deadline);
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn files_run_before_subfolders_and_data_is_left_alone() {
    let folder = Folder::with(&[
        ("0-sub/a.sh", b""),
        ("2.py", b""),
        ("10-stack.yml", TEMPLATE.as_bytes()),
        ("seed", b"#!/usr/bin/env node\n"),
        ("seed.sh.bak", b"#!/bin/sh\n"),
        (".hidden/a.sh", b""),
        ("node_modules/a.sh", b""),
        ("items.json", br#"[{"Resources": {"a": {"Type": "AWS::S3::Bucket"}}}]"#),
        ("policy.json", br#"{"Resources": ["arn:aws:s3:::a"]}"#),
        ("lines.json", b"{\"Resources\": [\"arn:aws:s3:::a\"]}\n{}\n"),
        ("notes.txt", b"rm everything"),
    ]);
    fs::set_permissions(folder.hooks().join("notes.txt"), fs::Permissions::from_mode(0o777)).unwrap();
    fs::copy("/bin/true", folder.hooks().join("program")).unwrap();
    symlink(folder.hooks(), folder.hooks().join("cycle")).unwrap();
    let discovery = folder.discover().unwrap();
    assert_eq!(names(&discovery), ["10-stack.yml", "2.py", "program", "seed", "0-sub/a.sh"]);
    assert_eq!(discovery.ignored, ["items.json", "lines.json", "notes.txt", "policy.json", "seed.sh.bak"]);
}

#[test]
fn a_template_that_a_script_deploys_is_not_applied_twice() {
    let script = b"# after a.yaml\nawslocal cloudformation deploy --template-file \"$dir/my-a.yaml\"\n";
    let template = TEMPLATE.as_bytes();
    let folder =
        Folder::with(&[("a.yaml", template), ("my-a.yaml", template), ("x.sh", script), ("y.sh", b"cat a.yaml")]);
    assert_eq!(names(&folder.discover().unwrap()), ["a.yaml", "x.sh", "y.sh"]);
}

#[test]
fn unusable_hooks_are_named_with_the_cause() {
    let large = format!("{TEMPLATE}Description: {}\n", "x".repeat(60_000));
    let cases: [(&str, &[u8], &str); 5] = [
        ("a.yaml", b"Resources:\n  A: {Type: AWS::SNS::Topic\n", "Template format error"),
        ("a.json", br#"{"Resources": {"A": {"Type": "AWS::SNS::Topic"}}"#, "JSON not well-formed"),
        ("a.yml", b"Description: \xe4\nResources:\n  A: {Type: AWS::SNS::Topic}\n", "UTF-8"),
        ("a.template", large.as_bytes(), "51200 bytes"),
        ("a.sh", b"l\0s\0", "UTF-16 without a byte-order mark"),
    ];
    for (name, content, cause) in cases {
        let error = Folder::with(&[(name, content)]).error();
        assert!(error.contains(name) && error.contains(cause), "{error}");
    }
    let twins = Folder::with(&[("1-a.yaml", TEMPLATE.as_bytes()), ("2-a.yml", TEMPLATE.as_bytes())]);
    assert_eq!(twins.error(), "the init hooks 1-a.yaml and 2-a.yml both name the stack a");
    let missing_mount = Folder::with(&[]);
    fs::create_dir(missing_mount.hooks().join("init.sh")).unwrap();
    assert!(missing_mount.error().contains("init.sh is an empty folder"));
}

#[test]
fn a_template_is_the_same_in_every_encoding_and_a_large_one_is_compacted() {
    let body = |content: &[u8]| stacks::StackTemplate::parse("a.yaml", content.to_vec()).unwrap().unwrap().body;
    for content in encodings(TEMPLATE) {
        assert_eq!(body(&content), TEMPLATE);
    }
    let commented = format!("{TEMPLATE}    Properties: {{TopicName: !Ref A}}\n#{}\n", "x".repeat(60_000));
    let compact = r#"{"Resources":{"Topic":{"Type":"AWS::SNS::Topic","Properties":{"TopicName":{"Ref":"A"}}}}}"#;
    assert_eq!(body(commented.as_bytes()), compact);
}

#[test]
fn stacks_are_named_after_their_files() {
    let paths = ["10-orders.yaml", "01.my_app.template.json", "2-net/main.yml", "10.yaml"];
    assert_eq!(paths.map(stacks::stack_name), ["orders", "my-app", "net-main", "stack-10"]);
}

#[test]
fn a_script_in_any_encoding_finds_its_library_and_data() {
    let main = "#!/bin/sh -e\nhere=$(dirname \"$0\")\n. \"$here/lib/a.sh\"\necho \"$word\"\ncat \"$here/../data\"\n";
    for (main, library) in encodings(main).iter().zip(encodings("word=grüß\n")) {
        let folder = Folder::with(&[("main", main), ("lib/a.sh", &library), ("../data", b"data\r\n")]);
        let discovery = folder.discover().unwrap();
        let hook = &discovery.hooks[0];
        let HookKind::Script(script) = &hook.kind else { panic!("not a script") };
        let overlay = Overlay::create(folder.0.join("overlay"), &discovery.converted_scripts()).unwrap();
        let path = if script.converted.is_some() { overlay.path_of(&hook.path) } else { hook.path.clone() };
        let mut output = Vec::new();
        process::run(script.command(&path), TIMEOUT, &mut output).unwrap();
        assert_eq!(String::from_utf8(output).unwrap(), "grüß\ndata\r\n");
        drop(overlay);
        assert!(!folder.0.join("overlay").exists() && folder.0.join("data").exists());
    }
}

#[test]
fn a_failure_has_the_status_and_the_end_of_the_output() {
    let (result, output) = run_shell("seq 100000; printf oops >&2; exit 3", TIMEOUT);
    let error = result.unwrap_err();
    assert!(error.starts_with("it exited with status 3. Its last output was:\n  99992\n"), "{error}");
    assert!(error.ends_with("100000\n  oops") && output.lines().count() == 100_001, "{error}");
    let missing = process::run(Command::new("/no/such/interpreter"), TIMEOUT, &mut Vec::new()).unwrap_err();
    assert!(format!("{missing:#}").starts_with("failed to start /no/such/interpreter: No such file"));
}

#[test]
fn a_hanging_hook_is_stopped() {
    let (result, _) = run_shell("trap '' TERM; sleep 600", Duration::from_secs(1));
    assert_eq!(result.unwrap_err(), "it didn't finish within 1 s (--init-timeout sets the limit)");
}

#[test]
fn background_processes_outlive_only_a_hook_that_succeeds() {
    let (result, pid) = run_shell("sleep 600 & echo $!; exit 1", TIMEOUT);
    assert!(result.is_err());
    wait_until(|| pid_file::started(pid.trim().parse().unwrap()).is_none());

    let folder = Folder::with(&[]);
    let path = folder.0.display();
    let background = format!("until [ -e '{path}/go' ]; do sleep 0.05; done; echo late; touch '{path}/done'");
    assert_eq!(run_shell(&format!("({background}) &"), TIMEOUT).0, Ok(()));
    fs::write(folder.0.join("go"), "").unwrap();
    wait_until(|| folder.0.join("done").exists());
}

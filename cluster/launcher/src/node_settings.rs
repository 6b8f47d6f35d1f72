//! Settings of nodes that are stored with a region: `up --set` and `up --unset`.
//!
//! The nodes' programs decide which settings exist and which values are valid. Values may be secrets, so no message contains one.

use crate::Region;
use crate::hosts::{Layout, Place, node_toml};
use crate::region::write_private;
use anyhow::{Context, Result, anyhow, bail, ensure};
use breakwater_types::NodeKind;
use std::collections::BTreeMap;
use std::fs;
use std::io::{ErrorKind, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use toml::{Table, Value};

const FILE: &str = "node-settings.toml";

const KINDS: [NodeKind; 8] = [
    NodeKind::Control,
    NodeKind::Dynamo,
    NodeKind::Kms,
    NodeKind::Sql,
    NodeKind::Dax,
    NodeKind::Cache,
    NodeKind::Compute,
    NodeKind::Edge,
];

/// The generated settings that users may replace. The others describe the region's layout.
const REPLACEABLE: [&str; 2] = ["url", "trusted_proxies"];

/// A setting that no node has. A node that gets it lists all problems of its settings and exits instead of starting.
const CHECK_ONLY: &str = "check_only";

/// Returns the name of a kind in messages and in the manual. The edge goes by its host's name, `edge`. `--set` accepts
/// the short name and the program's name for every kind.
fn kind_name(kind: NodeKind) -> &'static str {
    if kind == NodeKind::Edge { "edge" } else { kind.binary() }
}

/// Returns the form of value that a node's problem report asks for, without the value that the report quotes.
fn expected_form(problem: &str) -> Option<&'static str> {
    let forms = [
        ("is not a whole number", "a whole number"),
        ("is out of range", "a whole number within the setting's range"),
        ("is neither true nor false", "true or false"),
        ("is not a list", "a list, such as a,b"),
        ("is not a text", "a string"),
        ("invalid socket address syntax", "an IP address with a port, such as 127.0.0.1:25"),
        ("invalid IP address syntax", "an IP address"),
    ];
    let (reason, _source) = problem.rsplit_once(" (from ")?;
    forms.into_iter().find(|(ending, _)| reason.ends_with(ending)).map(|(_, form)| form)
}

/// One `--set` or `--unset`.
pub struct Change {
    /// None for each kind that has the setting.
    kind: Option<NodeKind>,
    key: String,
    value: Option<Value>,
}

impl Change {
    /// `name` is `KEY` or `KIND:KEY`.
    pub fn unset(name: &str) -> Result<Change> {
        let (kind, key) = name.split_once(':').map_or((None, name), |(kind, key)| (Some(kind.trim()), key));
        let key = key.trim().replace('-', "_");
        let is_key = !key.is_empty() && key.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        ensure!(is_key, "a setting is named KEY or KIND:KEY, such as smtp or control-node:log");
        let find = |name: &str| {
            let kind = KINDS.into_iter().find(|kind| kind.binary() == name || kind.to_string() == name);
            kind.with_context(|| format!("the kinds of nodes are {}", KINDS.map(kind_name).join(", ")))
        };
        Ok(Change { kind: kind.map(find).transpose()?, key, value: None })
    }

    /// As in a node's flags, the value is TOML if it parses as that, and a string otherwise.
    pub fn set(name: &str, value: &str) -> Result<Change> {
        let value = value.trim();
        let parsed = value.parse::<Value>().ok().filter(|parsed| !parsed.is_datetime());
        Ok(Change { value: Some(parsed.unwrap_or_else(|| value.into())), ..Change::unset(name)? })
    }
}

/// A table of settings for each kind of node, by the name of its program.
#[derive(Clone, Default, PartialEq)]
pub struct NodeSettings(BTreeMap<String, Table>);

impl NodeSettings {
    /// `root` is the region's folder.
    pub fn load(root: &Path) -> Result<NodeSettings> {
        let path = root.join(FILE);
        match fs::read_to_string(&path) {
            // The parser's message quotes the file.
            Ok(text) => toml::from_str(&text)
                .map(NodeSettings)
                .map_err(|_| anyhow!("{} is not TOML with a table for each kind of node", path.display())),
            Err(e) if matches!(e.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(NodeSettings::default()),
            Err(e) => Err(e).with_context(|| path.display().to_string()),
        }
    }

    /// Stores all changes or none. `programs` is the folder of the nodes' programs.
    pub fn update(region: &Region, programs: &Path, changes: &[Change]) -> Result<()> {
        let path = region.root.join(FILE);
        let lock = fs::File::create(path.with_extension("lock")).and_then(|file| file.lock().map(|()| file));
        let _lock = lock.with_context(|| format!("can't lock {}", path.display()))?;
        let changed = NodeSettings::load(&region.root)?.with_changes(region, programs, changes)?;
        write_private(&path, toml::to_string(&changed.0)?.as_bytes())
    }

    /// Fails if a node would refuse the result.
    pub fn with_changes(&self, region: &Region, programs: &Path, changes: &[Change]) -> Result<NodeSettings> {
        let mut changed = self.clone();
        if changes.is_empty() {
            return Ok(changed);
        }
        let schemas: Vec<Schema> =
            KINDS.into_iter().map(|kind| Schema::read(region, programs, kind)).collect::<Result<_>>()?;
        for change in changes {
            changed.apply(change, &schemas)?;
        }
        changed.0.retain(|_, table| !table.is_empty());
        for schema in
            schemas.iter().filter(|schema| changed.0.get(schema.kind.binary()) != self.0.get(schema.kind.binary()))
        {
            schema.check(programs, &changed.merge(schema.kind, &schema.generated, ""))?;
        }
        Ok(changed)
    }

    fn apply(&mut self, change: &Change, schemas: &[Schema]) -> Result<()> {
        let key = &change.key;
        let mut is_known = false;
        for schema in schemas.iter().filter(|schema| change.kind.is_none_or(|kind| kind == schema.kind)) {
            let table = self.0.entry(schema.kind.binary().to_owned()).or_default();
            let has_key = schema.descriptions.contains_key(key);
            is_known |= has_key;
            match &change.value {
                // A stored setting that this build no longer has must be removable.
                None => is_known |= table.remove(key).is_some(),
                Some(value) if has_key => {
                    let is_fixed = has_line(&schema.generated, key) && !REPLACEABLE.contains(&key.as_str());
                    ensure!(!is_fixed, "{key} follows from the options of the region's first start, and can't be set");
                    table.insert(key.clone(), value.clone());
                }
                Some(_) => {}
            }
        }
        let (owner, example) =
            change.kind.map_or(("any node", "control-node"), |kind| (kind_name(kind), kind.binary()));
        ensure!(is_known, "{key} is not a setting of {owner}: `{example} --help` lists those of that program");
        Ok(())
    }

    /// A node's configuration: the `generated` lines, then the stored settings, then the `temporary` lines of
    /// BREAKWATER_NODE_SETTINGS. TOML refuses a repeated key, so a later source replaces the line of an earlier one.
    pub fn merge(&self, kind: NodeKind, generated: &str, temporary: &str) -> String {
        let stored = self.0.get(kind.binary()).cloned().unwrap_or_default();
        let is_replaced =
            |key: &str| REPLACEABLE.contains(&key) && (stored.contains_key(key) || has_line(temporary, key));
        let generated = generated.lines().filter(|line| !is_replaced(key_of(line))).map(str::to_owned);
        let stored =
            stored.iter().filter(|(key, _)| !has_line(temporary, key)).map(|(key, value)| format!("{key} = {value}"));
        let temporary = temporary.lines().filter(|line| !line.trim().is_empty()).map(str::to_owned);
        generated.chain(stored).chain(temporary).map(|line| line + "\n").collect()
    }
}

fn key_of(line: &str) -> &str {
    line.split('=').next().unwrap_or_default().trim()
}

fn has_line(lines: &str, key: &str) -> bool {
    lines.lines().any(|line| key_of(line) == key)
}

/// The settings that one kind of node has.
struct Schema {
    kind: NodeKind,
    /// From the program's `--help`, by key.
    descriptions: BTreeMap<String, String>,
    /// What the launcher writes for one host of this kind.
    generated: String,
}

impl Schema {
    fn read(region: &Region, programs: &Path, kind: NodeKind) -> Result<Schema> {
        let program = programs.join(kind.binary());
        let help = Command::new(&program).arg("--help").output().with_context(|| program.display().to_string())?;
        let entry = |line: &str| {
            let (key, description) = line.strip_prefix("  ")?.split_once(' ')?;
            Some((key.to_owned(), description.trim().to_owned()))
        };
        let descriptions = String::from_utf8_lossy(&help.stdout).lines().filter_map(entry).collect();
        let host = region.hosts.iter().find(|host| host.kind == kind).with_context(|| format!("no {kind} node"))?;
        let layout = Layout { dir: &host.dir(&region.root), place: Place::Processes, binaries: programs, extra: "" };
        Ok(Schema { kind, descriptions, generated: node_toml(&region.settings, &region.hosts, host, &layout)? })
    }

    /// Lets the node's program validate a configuration.
    fn check(&self, programs: &Path, config: &str) -> Result<()> {
        let name = self.kind.binary();
        let run = || {
            let mut command = Command::new(programs.join(name));
            command.args(["--config", "/dev/stdin", &format!("--{CHECK_ONLY}=true")]).env_clear();
            let mut child = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
            child.stdin.take().map_or(Ok(()), |mut input| input.write_all(config.as_bytes()))?;
            child.wait_with_output()
        };
        let output = run().with_context(|| format!("failed to run {name}"))?;
        let output = String::from_utf8_lossy(&output.stderr);
        let problems = output.strip_prefix(&format!("{name}: ")).unwrap_or(&output);
        // A problem may quote the value, so only its key and the expected form are reported.
        let mut problems = problems.lines().map(|line| line.split_once(':').unwrap_or((line, "")));
        let Some((key, problem)) = problems.find(|(key, _)| *key != CHECK_ONLY) else { return Ok(()) };
        let kind = kind_name(self.kind);
        match self.descriptions.get(key) {
            Some(description) => {
                let expected = expected_form(problem).map(|form| format!(": expected {form}")).unwrap_or_default();
                bail!("{kind} refuses this value of {key}{expected}. Nothing was stored.\n  {key}: {description}")
            }
            None if has_line(config, key) => {
                bail!("{key} is no longer a setting of {kind}: `--unset {key}` removes it")
            }
            None => bail!("{kind} refuses this combination of settings: `{name} --help` describes them"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(assignments: &[(&str, &str)]) -> NodeSettings {
        let entry = |(name, value): &(&str, &str)| {
            let change = Change::set(name, value).unwrap();
            (change.key, change.value.unwrap())
        };
        NodeSettings([("control-node".to_owned(), assignments.iter().map(entry).collect())].into())
    }

    #[test]
    fn temporary_settings_replace_stored_ones_which_replace_generated_ones() {
        let settings = stored(&[("url", "http://stored"), ("log", "warn"), ("control-node: drain-ms ", " 7")]);
        let merged = settings.merge(NodeKind::Control, "name = \"a\"\nurl = \"generated\"\n", " log = \"debug\"\n");
        let expected = toml::toml! { name = "a" url = "http://stored" log = "debug" drain_ms = 7 };
        assert_eq!(merged.parse::<Table>().unwrap(), expected);
        assert_eq!(settings.merge(NodeKind::Dynamo, "name = \"a\"\n", "\n"), "name = \"a\"\n");
    }

    #[test]
    fn a_value_cannot_add_another_setting() {
        for value in ["1\nname = \"b\"", "a\"\nname = \"b", "'''", "a;b # c", "1 # c", "127.0.0.1:25", "10:20:30"] {
            let merged = stored(&[("smtp", value)]).merge(NodeKind::Control, "", "");
            assert_eq!(merged.parse::<Table>().unwrap(), Table::from_iter([("smtp".to_owned(), value.into())]));
        }
    }

    #[test]
    fn the_edge_is_accepted_under_both_names() {
        for name in ["edge:drain_ms", "edge-node:drain_ms"] {
            assert_eq!(Change::unset(name).unwrap().kind, Some(NodeKind::Edge));
        }
        let error = Change::unset("egde:drain_ms").err().unwrap().to_string();
        assert!(error.ends_with("compute-node, edge"), "{error}");
    }

    #[test]
    fn the_expected_form_is_reported_without_the_value() {
        assert_eq!(expected_form(" \"secret\" is not a whole number (from /dev/stdin)"), Some("a whole number"));
        assert_eq!(expected_form(" \"is not a list\" is neither true nor false (from file)"), Some("true or false"));
        assert_eq!(expected_form(" secret is not a zone (from /dev/stdin)"), None);
    }
}

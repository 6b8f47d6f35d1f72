//! Finds the hooks in folders, in the order in which they run, and distinguishes them from data files.

use super::scripts::{self, Script};
use super::stacks::{self, StackTemplate};
use crate::public_keys::sha256_hex;
use anyhow::{Context, Result, bail, ensure};
use std::collections::{HashMap, HashSet};
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

const SKIPPED_FOLDERS: [&str; 2] = ["node_modules", "__pycache__"];
/// Copies that editors leave, and the usual ways to switch a script off.
const SKIPPED_SUFFIXES: [&str; 6] = ["~", ".bak", ".orig", ".disabled", ".sample", ".example"];
/// Enough for a byte-order mark and `#!`, or for the mark of a program.
const HEAD_BYTES: u64 = 8;
/// Over twice CloudFormation's limit, for UTF-16. A larger file is data, and isn't read.
const TEMPLATE_FILE_BYTES_MAX: u64 = 1 << 20;

pub struct Hook {
    /// Its path within the folder of hooks.
    pub name: String,
    pub path: PathBuf,
    /// Of its content.
    pub digest: String,
    pub kind: HookKind,
}

pub enum HookKind {
    Script(Script),
    Template(StackTemplate),
}

#[derive(Default)]
pub struct Discovery {
    pub hooks: Vec<Hook>,
    /// The names of the other files, except hidden ones.
    pub ignored: Vec<String>,
}

pub fn discover(folders: &[PathBuf]) -> Result<Discovery> {
    let mut discovery = Discovery::default();
    let mut visited = HashSet::new();
    for folder in folders {
        let root = fs::canonicalize(folder).with_context(|| format!("--init {}", folder.display()))?;
        ensure!(root.is_dir(), "--init takes a folder, and {} is a file", folder.display());
        discovery.scan(&root, "", &mut visited)?;
    }
    discovery.ignore_templates_of_scripts();
    discovery.check_templates()?;
    Ok(discovery)
}

impl Discovery {
    /// Adds a folder's files, then its subfolders, as LocalStack orders them. `visited` ends cycles of links.
    fn scan(&mut self, folder: &Path, prefix: &str, visited: &mut HashSet<PathBuf>) -> Result<()> {
        let failed = || format!("failed to list the init hooks in {}", folder.display());
        if !visited.insert(fs::canonicalize(folder).with_context(failed)?) {
            return Ok(());
        }
        let entries = fs::read_dir(folder).with_context(failed)?.map(|entry| Ok(entry?.path()));
        let mut paths = entries.collect::<std::io::Result<Vec<PathBuf>>>().with_context(failed)?;
        paths.sort_by_cached_key(|path| (path.is_dir(), path.clone()));
        for path in paths {
            let file_name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            if file_name.starts_with('.') || SKIPPED_FOLDERS.contains(&file_name.as_str()) {
                continue;
            }
            let name = format!("{prefix}{file_name}");
            if SKIPPED_SUFFIXES.iter().any(|suffix| name.ends_with(suffix)) {
                self.ignored.push(name);
            } else if path.is_dir() {
                let is_empty = || fs::read_dir(&path).is_ok_and(|mut entries| entries.next().is_none());
                if has_hook_extension(&path) && is_empty() {
                    bail!("the init hook {name} is an empty folder, which Docker creates if a mounted file is missing");
                }
                self.scan(&path, &format!("{name}/"), visited)?;
            } else {
                match read_hook(&path, &name).with_context(|| format!("the init hook {name} is unusable"))? {
                    Some((kind, content)) => self.hooks.push(Hook { name, path, digest: sha256_hex(&content), kind }),
                    None => self.ignored.push(name),
                }
            }
        }
        Ok(())
    }

    /// LocalStack applies no templates, so its users' scripts deploy those beside them.
    fn ignore_templates_of_scripts(&mut self) {
        let deployed: HashSet<String> =
            self.scripts().flat_map(|(_, script)| script.deployed_files.iter().cloned()).collect();
        let is_deployed = |hook: &mut Hook| {
            let file_name = hook.name.rsplit('/').next().unwrap_or_default();
            matches!(hook.kind, HookKind::Template(_)) && deployed.contains(file_name)
        };
        let templates = self.hooks.extract_if(.., is_deployed);
        self.ignored.extend(templates.map(|hook| format!("{} (a script deploys it)", hook.name)));
    }

    fn check_templates(&self) -> Result<()> {
        let mut stacks = HashMap::new();
        for hook in &self.hooks {
            let HookKind::Template(template) = &hook.kind else { continue };
            template.check().with_context(|| format!("the init hook {} is unusable", hook.name))?;
            if let Some(other) = stacks.insert(&template.stack_name, &hook.name) {
                bail!("the init hooks {other} and {} both name the stack {}", hook.name, template.stack_name);
            }
        }
        Ok(())
    }

    fn scripts(&self) -> impl Iterator<Item = (&Path, &Script)> {
        self.hooks.iter().filter_map(|hook| match &hook.kind {
            HookKind::Script(script) => Some((hook.path.as_path(), script)),
            HookKind::Template(_) => None,
        })
    }

    /// The path and the text of each script that can't run as it is stored.
    pub fn converted_scripts(&self) -> Vec<(&Path, &[u8])> {
        self.scripts().filter_map(|(path, script)| Some((path, script.converted.as_deref()?))).collect()
    }
}

/// In lower case.
pub fn extension(path: &Path) -> String {
    path.extension().unwrap_or_default().to_string_lossy().to_lowercase()
}

fn has_hook_extension(path: &Path) -> bool {
    let extension = extension(path);
    scripts::EXTENSIONS.iter().chain(&stacks::EXTENSIONS).any(|known| *known == extension)
}

/// Returns the hook with its content, or None for a data file.
fn read_hook(path: &Path, name: &str) -> Result<Option<(HookKind, Vec<u8>)>> {
    let read_head = || {
        let metadata = fs::metadata(path)?;
        let mut head = Vec::new();
        // Opening a named pipe would block.
        if metadata.is_file() {
            File::open(path)?.take(HEAD_BYTES).read_to_end(&mut head)?;
        }
        std::io::Result::Ok((metadata, head))
    };
    let (metadata, head) = match read_head() {
        Ok((metadata, head)) if metadata.is_file() => (metadata, head),
        Err(error) if has_hook_extension(path) => return Err(error.into()),
        Ok(_) | Err(_) => return Ok(None),
    };
    // The executable bit alone means nothing: every file of a Windows folder has it.
    if head.starts_with(b"\x7fELF") && metadata.permissions().mode() & 0o111 != 0 && extension(path) != "so" {
        return Ok(Some((HookKind::Script(Script::program()), fs::read(path)?)));
    }
    if scripts::is_script(path, &head) {
        let (script, text) = Script::parse(path, fs::read(path)?)?;
        return Ok(Some((HookKind::Script(script), text)));
    }
    if !stacks::EXTENSIONS.contains(&extension(path).as_str()) || metadata.len() > TEMPLATE_FILE_BYTES_MAX {
        return Ok(None);
    }
    let template = StackTemplate::parse(name, fs::read(path)?)?;
    Ok(template.map(|template| {
        let content = template.body.clone().into_bytes();
        (HookKind::Template(template), content)
    }))
}

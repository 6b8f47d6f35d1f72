//! The stacks and assets of a cloud assembly, which `cdk synth` writes.

use crate::report::Level;
use crate::templates::TemplateChecker;
use crate::{files, json};
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::Path;

const MANIFEST: &str = "manifest.json";

/// `folder` is an assembly, or a project that has one in `cdk.out`.
pub fn check(checker: &mut TemplateChecker<'_>, folder: &Path) -> Result<()> {
    let root = [folder.join("cdk.out"), folder.to_owned()].into_iter().find(|one| one.join(MANIFEST).is_file());
    let root =
        root.with_context(|| format!("{} has no cloud assembly: run `cdk synth`, or name a file", folder.display()))?;
    let mut pending = vec![root];
    let mut visited = BTreeSet::new();
    let mut has_stacks = false;
    while let Some(folder) = pending.pop() {
        let manifest = read_json(&folder.join(MANIFEST))?;
        if !visited.insert(folder.canonicalize()?) {
            continue;
        }
        for (id, artifact) in manifest["artifacts"].as_object().into_iter().flatten() {
            let path = |member: &str| {
                let name = artifact["properties"][member].as_str();
                name.map(|name| folder.join(name)).with_context(|| format!("the artifact {id} has no {member}"))
            };
            match artifact["type"].as_str() {
                Some("aws:cloudformation:stack") => {
                    has_stacks = true;
                    checker.check_stack(artifact["displayName"].as_str().unwrap_or(id), &path("templateFile")?)?;
                }
                // A stage has an assembly of its own.
                Some("cdk:cloud-assembly") => pending.push(path("directoryName")?),
                Some("cdk:asset-manifest") => {
                    let assets = read_json(&path("file")?)?;
                    if assets["dockerImages"].as_object().is_some_and(|images| !images.is_empty()) {
                        checker.report.add(id, [(Level::Missing, "Docker image assets need ECR.".to_owned())]);
                    }
                }
                _ => {}
            }
        }
    }
    ensure!(has_stacks, "{} has no stacks", folder.display());
    Ok(())
}

fn read_json(path: &Path) -> Result<Value> {
    json::parse(&files::read_text(path)?).with_context(|| format!("failed to read {} as JSON", path.display()))
}

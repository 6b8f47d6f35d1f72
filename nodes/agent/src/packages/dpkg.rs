//! Reads dpkg's database, and the same format as `apt-cache show` prints it.

use breakwater_commands_contract::inventory::Package;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::os::unix::fs::MetadataExt;

pub const DIRECTORY: &str = "/var/lib/dpkg";
pub const STATUS_FILE: &str = "/var/lib/dpkg/status";
/// The rest of a longer line is skipped. Only lists of dependencies, which aren't read, come near it.
const LINE_BYTES_MAX: u64 = 512;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Paragraph {
    pub package: Package,
    /// The last word of `Status`, as `half-configured`.
    state: String,
}

impl Paragraph {
    /// Whether any of the package's programs may be on the disk.
    fn is_present(&self) -> bool {
        !matches!(self.state.as_str(), "" | "not-installed" | "config-files")
    }

    pub fn is_configured(&self) -> bool {
        self.state == "installed"
    }
}

/// Returns the installed packages by name and architecture. It fails with `NotFound` on a machine without dpkg.
pub async fn installed() -> io::Result<Vec<Paragraph>> {
    let read = || {
        let mut paragraphs = parse(BufReader::new(File::open(STATUS_FILE)?))?;
        paragraphs.retain(Paragraph::is_present);
        paragraphs.sort_by(|Paragraph { package: a, .. }, Paragraph { package: b, .. }| {
            (&a.name, &a.architecture).cmp(&(&b.name, &b.architecture))
        });
        Ok(paragraphs)
    };
    tokio::task::spawn_blocking(read).await?
}

/// dpkg stores no time of installation, but it writes the list of a package's files when it unpacks it.
pub fn installed_unix_ms(Package { name, architecture, .. }: &Package) -> i64 {
    let lists = [format!("{DIRECTORY}/info/{name}:{architecture}.list"), format!("{DIRECTORY}/info/{name}.list")];
    lists.iter().find_map(|list| std::fs::metadata(list).ok()).map_or(0, |list| list.mtime().saturating_mul(1_000))
}

/// Skips paragraphs without a name or a version.
pub fn parse(mut reader: impl BufRead) -> io::Result<Vec<Paragraph>> {
    let (mut paragraphs, mut fields, mut line) = (Vec::new(), Fields::default(), Vec::new());
    loop {
        line.clear();
        let is_end = reader.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line)? == 0;
        if !is_end && !line.ends_with(b"\n") {
            reader.skip_until(b'\n')?;
        }
        match line.first() {
            None | Some(b'\n' | b'\r') => paragraphs.extend(std::mem::take(&mut fields).finish()),
            Some(b' ' | b'\t') => {}
            Some(_) => fields.add(&String::from_utf8_lossy(&line)),
        }
        if is_end {
            return Ok(paragraphs);
        }
    }
}

#[derive(Default)]
struct Fields {
    name: String,
    version: String,
    architecture: String,
    source: String,
    section: String,
    priority: String,
    maintainer: String,
    summary: String,
    status: String,
}

impl Fields {
    fn add(&mut self, line: &str) {
        let Some((name, value)) = line.split_once(':') else { return };
        let field = match name {
            "Package" => &mut self.name,
            "Version" => &mut self.version,
            "Architecture" => &mut self.architecture,
            "Source" => &mut self.source,
            "Section" => &mut self.section,
            "Priority" => &mut self.priority,
            "Maintainer" => &mut self.maintainer,
            "Description" => &mut self.summary,
            "Status" => &mut self.status,
            _ => return,
        };
        value.trim().clone_into(field);
    }

    fn finish(self) -> Option<Paragraph> {
        let Fields { name, version, architecture, source, section, priority, maintainer, summary, status } = self;
        if name.is_empty() || version.is_empty() {
            return None;
        }
        // `Source` is `NAME (VERSION)`. Each part is left out if it equals that of the binary package.
        let mut words = source.split([' ', '(', ')']).filter(|word| !word.is_empty());
        let source = words.next().unwrap_or(&name).to_owned();
        let source_version = words.next().unwrap_or(&version).to_owned();
        Some(Paragraph {
            package: Package {
                name,
                version,
                architecture,
                source,
                source_version,
                section,
                priority,
                maintainer,
                summary,
            },
            state: status.rsplit(' ').next().unwrap_or_default().to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    const STATUS: &str = "Package: libpq5\nStatus: install ok installed\nPriority: optional\nSection: libs\n\
        Architecture: amd64\nSource: postgresql-15 (15.8-1)\nVersion: 15.8-1+b1\nDescription: client library\n \
        Version: 9\n .\n\nPackage: removed\nStatus: deinstall ok config-files\nVersion: 1\n\n\n\
        Package: purged\nStatus: purge ok not-installed\n\n\
        Package: broken\nStatus: install ok half-configured\nVersion: 1:2";

    #[test]
    fn paragraphs_give_sources_and_states() {
        let parsed = parse(STATUS.as_bytes()).unwrap();
        let described: Vec<_> = parsed
            .iter()
            .map(|p| (&*p.package.source, &*p.package.source_version, p.is_present(), p.is_configured()))
            .collect();
        let expected =
            [("postgresql-15", "15.8-1", true, true), ("removed", "1", false, false), ("broken", "1:2", true, false)];
        assert_eq!(described, expected);
        assert_eq!((&*parsed[0].package.version, &*parsed[0].package.summary), ("15.8-1+b1", "client library"));
    }

    #[test]
    fn the_rest_of_a_long_line_is_not_a_field() {
        for length in 495..510 {
            let text = format!("Package: a\nVersion: 1\nDepends: {}Version: 2\nSection: b\n", "x".repeat(length));
            let package = parse(text.as_bytes()).unwrap().remove(0).package;
            assert_eq!((&*package.version, &*package.section), ("1", "b"));
        }
    }

    #[test]
    fn damage_to_one_paragraph_leaves_the_next_intact() {
        let mut random = StdRng::seed_from_u64(35);
        let intact = parse(STATUS.as_bytes()).unwrap();
        for _ in 0..500 {
            let mut damaged = STATUS.as_bytes()[..random.random_range(1..STATUS.len())].to_vec();
            for _ in 0..8 {
                let index = random.random_range(0..damaged.len());
                damaged[index] = random.random();
            }
            let parsed = parse(&[&damaged, &b"\n\n"[..], STATUS.as_bytes()].concat()[..]).unwrap();
            assert!(parsed.ends_with(&intact));
        }
    }
}

//! A node's software bill of materials, as CycloneDX 1.4 and as SPDX 2.3.

use crate::prelude::*;
use breakwater_commands_contract::inventory::Package;
use breakwater_commands_contract::nodes::{ManagedNode, NodeFacts};
use breakwater_types::rfc3339;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// Takes the time of the export.
pub type Render = fn(&ManagedNode, &[Package], i64) -> Value;

fn percent_encode(text: &str) -> String {
    const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_').remove(b'~').remove(b':');
    utf8_percent_encode(text, ENCODED).to_string()
}

/// The package URL (<https://github.com/package-url/purl-spec>). Scanners read the source package from `upstream`.
fn purl(facts: &NodeFacts, package: &Package) -> String {
    let [vendor, release, name, version, architecture] =
        [&facts.os_id, &facts.os_version, &package.name, &package.version, &package.architecture]
            .map(|text| percent_encode(text));
    let upstream = percent_encode(&format!("{}@{}", package.source, package.source_version));
    format!("pkg:deb/{vendor}/{name}@{version}?arch={architecture}&distro={vendor}-{release}&upstream={upstream}")
}

pub fn cyclonedx(node: &ManagedNode, packages: &[Package], unix_ms: i64) -> Value {
    let system = json!({"type": "operating-system", "bom-ref": "os", "name": node.facts.os_id, "version": node.facts.os_version});
    let components = packages.iter().enumerate().map(|(index, package)| {
        json!({
            "type": "library",
            "bom-ref": format!("package-{index}"),
            "name": package.name,
            "version": package.version,
            "publisher": package.maintainer,
            "description": package.summary,
            "purl": purl(&node.facts, package),
        })
    });
    json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.4",
        "serialNumber": uuid::Uuid::new_v4().urn().to_string(),
        "version": 1,
        "metadata": {
            "timestamp": rfc3339(unix_ms / 1_000),
            "tools": [{"name": "Breakwater"}],
            "component": {"type": "device", "name": node.id},
        },
        "components": std::iter::once(system).chain(components).collect::<Value>(),
    })
}

pub fn spdx(node: &ManagedNode, packages: &[Package], unix_ms: i64) -> Value {
    let id = |index: usize| format!("SPDXRef-Package-{index}");
    let described = packages.iter().enumerate().map(|(index, package)| {
        json!({
            "SPDXID": id(index),
            "name": package.name,
            "versionInfo": package.version,
            "summary": package.summary,
            "downloadLocation": "NOASSERTION",
            "filesAnalyzed": false,
            "externalRefs": [{
                "referenceCategory": "PACKAGE-MANAGER",
                "referenceType": "purl",
                "referenceLocator": purl(&node.facts, package),
            }],
        })
    });
    let relationships = (0..packages.len()).map(|index| {
        json!({"spdxElementId": "SPDXRef-DOCUMENT", "relationshipType": "DESCRIBES", "relatedSpdxElement": id(index)})
    });
    json!({
        "spdxVersion": "SPDX-2.3",
        "dataLicense": "CC0-1.0",
        "SPDXID": "SPDXRef-DOCUMENT",
        "name": node.id,
        "documentNamespace": uuid::Uuid::new_v4().urn().to_string(),
        "creationInfo": {"created": rfc3339(unix_ms / 1_000), "creators": ["Tool: Breakwater"]},
        "packages": described.collect::<Value>(),
        "relationships": relationships.collect::<Value>(),
    })
}

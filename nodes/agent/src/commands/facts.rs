//! What the agent reports about its node.

use breakwater_commands_contract::nodes::NodeFacts;

/// Returns the value of a `NAME=value` line without its quotes, or the empty string.
pub fn variable(text: &str, name: &str) -> String {
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
    value.unwrap_or_default().trim().trim_matches(['"', '\'']).to_owned()
}

pub fn read(computer_name: String, address: String) -> NodeFacts {
    let release = ["/etc/os-release", "/usr/lib/os-release"].iter().find_map(|path| std::fs::read_to_string(path).ok());
    let release = release.unwrap_or_default();
    NodeFacts {
        agent_version: env!("CARGO_PKG_VERSION").to_owned(),
        computer_name,
        address,
        os_id: variable(&release, "ID"),
        os_name: variable(&release, "NAME"),
        os_version: variable(&release, "VERSION_ID"),
        os_codename: variable(&release, "VERSION_CODENAME"),
        architecture: std::env::consts::ARCH.to_owned(),
        accepts_commands: false,
    }
}

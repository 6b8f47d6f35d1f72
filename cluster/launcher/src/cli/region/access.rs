//! `breakwater region token` and `breakwater region operator`.

use crate::cli::output::{print, say};
use crate::region::write_private;
use crate::remote::{ADMIN_CREDENTIALS, CERTIFICATE, Contact, Remote};
use anyhow::{Context, Result};
use breakwater_hosts_contract::KINDS;
use breakwater_identity::new_request;
use breakwater_membership::{Certificate, Change, Token, ca_fingerprint};
use breakwater_types::{NodeKind, NodeName, SystemClock, rfc3339};
use clap::{Args, Subcommand, value_parser};
use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

#[derive(Args)]
pub struct TokenLife {
    /// Let tokens expire after this time. Hosts that have joined no longer need theirs [default: never].
    #[arg(long, value_name = "SECONDS", value_parser = value_parser!(u32).range(1..))]
    expires_in: Option<u32>,
}

impl TokenLife {
    pub fn seconds(&self) -> Option<i64> {
        self.expires_in.map(i64::from)
    }
}

#[derive(Subcommand)]
pub enum Tokens {
    /// Prints a new token for one kind of host.
    Create {
        /// The kind of host.
        #[arg(value_parser = KINDS.map(NodeKind::word))]
        kind: String,
        #[command(flatten)]
        life: TokenLife,
    },
    /// Lists the ids and states of the tokens.
    List,
    /// Lets no further host join with a token.
    Revoke {
        /// As `region token list` shows it.
        id: String,
    },
}

impl Tokens {
    pub fn run(&self, remote: &Remote, root: &Path) -> Result<()> {
        let now_s = SystemClock::shared().unix_s();
        match self {
            Tokens::Create { kind, life } => {
                let token = Token::generate(
                    kind.parse()?,
                    &ca_fingerprint(&fs::read_to_string(root.join("operator/ca.pem"))?)?,
                );
                remote
                    .change(Change::CreateToken(token.id(), token.record(life.seconds().map(|life| now_s + life))))?;
                eprintln!("created the token {}", token.id());
                print(&token.reveal())?;
            }
            Tokens::List => {
                print(&format!("{:<13} {:<8} STATE", "ID", "KIND"))?;
                for (id, token) in remote.describe()?.view.roster.tokens {
                    let state = match token.expires_unix_s {
                        _ if token.is_revoked => "revoked".to_owned(),
                        Some(end) if end <= now_s => "expired".to_owned(),
                        Some(end) => format!("valid until {}", rfc3339(end)),
                        None => "valid".to_owned(),
                    };
                    print(&format!("{id:<13} {:<8} {state}", token.kind.word()))?;
                }
            }
            Tokens::Revoke { id } => {
                // The id is recorded, so a token that was given instead must not be sent.
                let id = Token::parse(id.as_bytes()).map_or_else(|_| id.clone(), |token| token.id());
                remote.change(Change::RevokeToken(id.clone()))?;
                say(&format!("revoked the token {id}"));
            }
        }
        Ok(())
    }
}

#[derive(Subcommand)]
pub enum Operators {
    /// Writes the region's folder for another workstation, with a certificate of its own. All operators have all rights.
    Add {
        /// The name in audit events.
        operator: NodeName,
        /// It must not exist yet.
        folder: PathBuf,
    },
    /// Lists the operators.
    List,
    /// Revokes an operator's certificate.
    Revoke {
        /// As `region operator list` shows it.
        operator: NodeName,
    },
}

fn add_operator(remote: &Remote, root: &Path, name: &NodeName, folder: &Path) -> Result<()> {
    fs::create_dir(folder.join("operator"))?;
    for file in ["region.json", "operator/ca.pem", "operator/credentials", &format!("operator/{ADMIN_CREDENTIALS}")] {
        fs::copy(root.join(file), folder.join(file)).with_context(|| format!("failed to copy {file}"))?;
    }
    Contact::load(root)?.save(folder)?;
    let (key_pem, request_pem) = new_request()?;
    let chain_pem = serde_json::from_value(remote.change(Change::AddOperator { name: name.clone(), request_pem })?)?;
    write_private(
        &folder.join(CERTIFICATE),
        &serde_json::to_vec(&Certificate { chain_pem, key_pem: key_pem.to_string() })?,
    )
}

impl Operators {
    pub fn run(&self, remote: &Remote, root: &Path) -> Result<()> {
        match self {
            Operators::Add { operator, folder } => {
                fs::DirBuilder::new()
                    .mode(0o700)
                    .create(folder)
                    .with_context(|| format!("failed to create {}", folder.display()))?;
                add_operator(remote, root, operator, folder).inspect_err(|_| drop(fs::remove_dir_all(folder)))?;
                say(&format!("Move {} into the folder of regions on the workstation of {operator}.", folder.display()));
            }
            Operators::List => {
                for (name, generation) in remote.describe()?.view.roster.operators {
                    print(&format!("{name}{}", if generation.is_some() { "" } else { " (revoked)" }))?;
                }
            }
            Operators::Revoke { operator } => {
                remote.change(Change::RevokeOperator(operator.clone()))?;
                say(&format!(
                    "revoked {operator}, whose folder still has the first account's access key: replace that in IAM"
                ));
            }
        }
        Ok(())
    }
}

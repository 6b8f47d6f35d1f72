//! Reads a script as people save it, and chooses its interpreter.

use super::discovery::extension;
use super::stacks;
use crate::programs::is_installed;
use anyhow::{Context, Result, ensure};
use std::path::Path;
use std::process::Command;

pub const EXTENSIONS: [&str; 3] = ["sh", "bash", "py"];

const UTF8_MARK: &[u8] = b"\xef\xbb\xbf";
/// `#!` in UTF-8 without and with a byte-order mark, and in both orders of UTF-16.
const SHEBANGS: [&[u8]; 4] = [b"#!", b"\xef\xbb\xbf#!", b"\xff\xfe#\0!\0", b"\xfe\xff\0#\0!"];
/// A script with one of these words may deploy the templates that it names.
const DEPLOYING_WORDS: [&str; 5] = ["deploy", "create-stack", "create_stack", "create-change-set", "create_change_set"];

pub struct Script {
    /// The interpreter and its argument. Empty for a compiled program.
    interpreter: Vec<String>,
    /// Its text as UTF-8 with line feeds, if the file differs from that.
    pub converted: Option<Vec<u8>>,
    /// The file names of the templates that it deploys itself.
    pub deployed_files: Vec<String>,
}

/// `head` has the file's first bytes.
pub fn is_script(path: &Path, head: &[u8]) -> bool {
    EXTENSIONS.contains(&extension(path).as_str()) || SHEBANGS.iter().any(|shebang| head.starts_with(shebang))
}

impl Script {
    pub fn program() -> Script {
        Script { interpreter: Vec::new(), converted: None, deployed_files: Vec::new() }
    }

    /// Also returns the converted text.
    pub fn parse(path: &Path, stored: Vec<u8>) -> Result<(Script, Vec<u8>)> {
        let bytes = convert(&stored)?;
        let text = String::from_utf8_lossy(&bytes);
        let shebang = text.lines().next().and_then(|line| line.strip_prefix("#!")).map(str::trim);
        let is_python = extension(path) == "py";
        let interpreter = match shebang.filter(|line| !line.is_empty()) {
            // As the kernel does, pass the rest of the line as one argument.
            Some(line) => line.splitn(2, [' ', '\t']).map(|word| word.trim().to_owned()).collect(),
            None if is_python => vec!["python3".to_owned()],
            None => vec![if is_installed("bash") { "bash" } else { "sh" }.to_owned()],
        };
        // Python reads a UTF-8 mark and CRLF itself.
        let runs_as_stored = bytes == stored || (is_python && !is_utf16(&stored));
        let converted = (!runs_as_stored).then(|| bytes.clone());
        Ok((Script { interpreter, converted, deployed_files: deployed_files(&text) }, bytes))
    }

    /// Starts the interpreter directly, so the file needs no executable bit.
    pub fn command(&self, path: &Path) -> Command {
        let Some((interpreter, arguments)) = self.interpreter.split_first() else { return Command::new(path) };
        let mut command = Command::new(interpreter);
        command.args(arguments).arg(path);
        command
    }
}

fn is_utf16(bytes: &[u8]) -> bool {
    matches!(bytes, [0xff, 0xfe, ..] | [0xfe, 0xff, ..])
}

fn convert(stored: &[u8]) -> Result<Vec<u8>> {
    if is_utf16(stored) {
        let text =
            breakwater_templates::decode(stored.to_vec()).ok().context("it is invalid UTF-16; save it as UTF-8")?;
        return Ok(text.replace("\r\n", "\n").into_bytes());
    }
    ensure!(!stored.iter().take(2).any(|byte| *byte == 0), "it is UTF-16 without a byte-order mark; save it as UTF-8");
    let bytes = stored.strip_prefix(UTF8_MARK).unwrap_or(stored);
    // An archive may follow the commands.
    if bytes.contains(&0) {
        return Ok(bytes.to_vec());
    }
    let is_content = |index: &usize| !bytes[*index..].starts_with(b"\r\n");
    Ok((0..bytes.len()).filter(is_content).map(|index| bytes[index]).collect())
}

fn deployed_files(text: &str) -> Vec<String> {
    let code = || text.lines().filter(|line| !line.trim_start().starts_with('#'));
    let words = || code().flat_map(|line| line.split(|c: char| !c.is_alphanumeric() && !"._-".contains(c)));
    let mut dotted_parts = words().flat_map(|word| word.split('.'));
    if !dotted_parts.any(|word| DEPLOYING_WORDS.contains(&word)) {
        return Vec::new();
    }
    let is_template = |word: &&str| stacks::EXTENSIONS.contains(&extension(Path::new(word)).as_str());
    words().filter(is_template).map(str::to_owned).collect()
}

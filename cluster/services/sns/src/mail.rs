//! Sends messages by e-mail, through the region's mail server.

use crate::http::{SEND_TIMEOUT, SendError};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use std::net::SocketAddr;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc2822;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

const LINE_CHARS: usize = 76;
const SENDER: &str = "no-reply@sns.amazonaws.com";

#[derive(Clone, Debug)]
pub struct Mailer {
    pub server: SocketAddr,
}

/// Accepts only addresses that need no quoting and can't inject a command or a header.
pub fn is_address(text: &str) -> bool {
    let is_valid =
        |part: &str| !part.is_empty() && part.chars().all(|c| c.is_ascii_alphanumeric() || "._%+-".contains(c));
    text.len() <= 254 && text.split_once('@').is_some_and(|(name, domain)| is_valid(name) && is_valid(domain))
}

/// Encodes any text as the encoded words of RFC 2047. No word ends within a character.
fn encode_header(text: &str) -> String {
    let mut words = vec![String::new()];
    for c in text.chars() {
        if words.last().is_some_and(|word| word.len() + c.len_utf8() > 45) {
            words.push(String::new());
        }
        words.iter_mut().last().into_iter().for_each(|word| word.push(c));
    }
    let words = words.iter().map(|word| format!("=?UTF-8?B?{}?=", BASE64_STANDARD.encode(word)));
    words.collect::<Vec<_>>().join("\r\n ")
}

pub struct Mail<'m> {
    /// The part of the Message-ID before the `@`.
    pub id: &'m str,
    pub unix_ms: i64,
    /// The sender's display name.
    pub from: &'m str,
    pub to: &'m str,
    pub subject: &'m str,
    pub text: &'m str,
}

impl Mail<'_> {
    /// Formats the message by RFC 5322.
    fn format(&self) -> Result<String, SendError> {
        let date = OffsetDateTime::from_unix_timestamp(self.unix_ms.div_euclid(1_000)).ok();
        let date = date.and_then(|date| date.format(&Rfc2822).ok());
        let date = date.ok_or_else(|| SendError::Permanent("the message has an invalid time".to_owned()))?;
        let (Mail { id, to, .. }, from, subject) = (self, encode_header(self.from), encode_header(self.subject));
        let body = BASE64_STANDARD.encode(self.text);
        let lines: Vec<&str> =
            body.as_bytes().chunks(LINE_CHARS).filter_map(|line| std::str::from_utf8(line).ok()).collect();
        Ok(format!(
            "Date: {date}\r\nMessage-ID: <{id}@sns.amazonaws.com>\r\nFrom: {from} <{SENDER}>\r\nTo: {to}\r\n\
             Subject: {subject}\r\nMIME-Version: 1.0\r\nContent-Type: text/plain; charset=UTF-8\r\n\
             Content-Transfer-Encoding: base64\r\n\r\n{}\r\n",
            lines.join("\r\n")
        ))
    }
}

/// Sends an SMTP command and checks the code of the reply.
async fn send_command(
    connection: &mut BufReader<TcpStream>,
    command: &str,
    expected_code: u16,
) -> Result<(), SendError> {
    let transient = |e: std::io::Error| SendError::Transient(e.to_string());
    connection.get_mut().write_all(command.as_bytes()).await.map_err(transient)?;
    loop {
        let mut line = String::new();
        if connection.read_line(&mut line).await.map_err(transient)? == 0 {
            return Err(SendError::Transient("the mail server has closed the connection".to_owned()));
        }
        let code = line.get(..3).and_then(|code| code.parse::<u16>().ok()).unwrap_or_default();
        match line.as_bytes().get(3) {
            // More lines follow.
            Some(b'-') => {}
            _ if code == expected_code => return Ok(()),
            _ if code >= 500 => return Err(SendError::Permanent(format!("the mail server returned {code}"))),
            _ => return Err(SendError::Transient(format!("the mail server returned {code}"))),
        }
    }
}

impl Mailer {
    pub async fn send(&self, mail: &Mail<'_>) -> Result<(), SendError> {
        let (to, mail) = (mail.to, mail.format()?);
        let exchange = async {
            let stream = TcpStream::connect(self.server).await.map_err(|e| SendError::Transient(e.to_string()))?;
            let mut connection = BufReader::new(stream);
            send_command(&mut connection, "", 220).await?;
            send_command(&mut connection, "EHLO breakwater\r\n", 250).await?;
            send_command(&mut connection, &format!("MAIL FROM:<{SENDER}>\r\n"), 250).await?;
            send_command(&mut connection, &format!("RCPT TO:<{to}>\r\n"), 250).await?;
            send_command(&mut connection, "DATA\r\n", 354).await?;
            // No line of the message begins with a dot, so it needs no dot-stuffing.
            send_command(&mut connection, &format!("{mail}.\r\n"), 250).await?;
            // The server has accepted the message, so the reply to QUIT doesn't matter.
            let _ = send_command(&mut connection, "QUIT\r\n", 221).await;
            Ok(())
        };
        tokio::time::timeout(SEND_TIMEOUT, exchange).await.map_err(|_| SendError::Transient("timed out".to_owned()))?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_and_recipients_cannot_be_injected() {
        assert!(is_address("ann.smith+sns@mail.example.com"));
        for bad in ["", "ann", "ann@", "@b", "a@b@c", "a b@c", "a@b\r\nRCPT TO:<c@d>", "<a@b>", "ä@b"] {
            assert!(!is_address(bad), "{bad}");
        }
        let (from, subject) = ("x\r\nBcc: c@d", "s\r\nBcc: c@d");
        let mail = Mail { id: "m.s", unix_ms: 0, from, to: "a@b", subject, text: "t\r\n.\r\n" }.format().unwrap();
        assert!(mail.starts_with("Date: Thu, 01 Jan 1970 00:00:00 +0000\r\nMessage-ID: <m.s@sns.amazonaws.com>\r\n"));
        assert!(!mail.contains("Bcc") && !mail.contains("\n."));
        assert_eq!(mail.lines().filter(|line| line.starts_with("To: ")).count(), 1);
    }
}

//! The contents of the hosts file, which programs read while it is being rewritten.
//!
//! A bind mount follows the file and not its path, so the file can't be replaced atomically. Instead every line of ours
//! has the same length and keeps its place. No line then straddles two reads, and a name that stays is never missing.

use breakwater_names_contract::{Table, is_reserved};
use std::collections::{BTreeMap, VecDeque};
use std::net::Ipv4Addr;

/// It divides the size of any read buffer.
const LINE_BYTES: usize = 256;
const MARKER: &str = "# breakwater\n";
const ADDRESS_BYTES: usize = 16;
const TEXT_BYTES: usize = LINE_BYTES - MARKER.len();

/// Returns the machine's own lines, padded so that ours can follow.
pub fn initial(machine: &[u8]) -> Vec<u8> {
    // Under another wrapper, the file has that one's lines too.
    let lines = machine.split_inclusive(|byte| *byte == b'\n').filter(|line| !line.ends_with(MARKER.as_bytes()));
    let mut contents = lines.collect::<Vec<_>>().concat();
    contents.resize((contents.len() + 1).next_multiple_of(LINE_BYTES), b'\n');
    contents
}

fn line(entry: Option<(&str, Ipv4Addr)>) -> Vec<u8> {
    let text = entry.map(|(name, address)| format!("{:ADDRESS_BYTES$}{name}", address.to_string()));
    format!("{:TEXT_BYTES$}{MARKER}", text.unwrap_or_default()).into_bytes()
}

/// Any local process may serve the table once the region is down, so it must not redirect other names.
fn fits(name: &str) -> bool {
    is_reserved(name)
        && name.len() < TEXT_BYTES - ADDRESS_BYTES
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte))
}

/// Returns the contents with the names of the table. They are never shorter.
pub fn updated(contents: &[u8], table: &Table) -> Vec<u8> {
    let valid = table.iter().filter(|(name, _)| fits(name));
    let mut missing: BTreeMap<&str, VecDeque<Ipv4Addr>> =
        valid.map(|(name, record)| (name.as_str(), record.addresses.iter().copied().collect())).collect();
    let mut lines: Vec<Vec<u8>> = contents.chunks(LINE_BYTES).map(<[u8]>::to_vec).collect();
    let mut free = VecDeque::new();
    for (position, current) in lines.iter_mut().enumerate() {
        let Some(text) = current.strip_suffix(MARKER.as_bytes()) else { continue };
        let text = String::from_utf8_lossy(text).into_owned();
        let name = text.split_whitespace().nth(1).unwrap_or_default();
        let entry = missing.get_mut(name).and_then(VecDeque::pop_front).map(|address| (name, address));
        free.extend(entry.is_none().then_some(position));
        *current = line(entry);
    }
    for (name, addresses) in missing {
        for new in addresses.into_iter().map(|address| line(Some((name, address)))) {
            match free.pop_front() {
                Some(position) => lines[position] = new,
                None => lines.push(new),
            }
        }
    }
    lines.concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_names_contract::Record;

    const SUFFIX: &str = ".breakwater.internal";

    fn table(entries: &[(&str, &[u8])]) -> Table {
        let address = |last: &u8| Ipv4Addr::new(127, 0, 0, *last);
        let record = |lasts: &[u8]| Record { addresses: lasts.iter().map(address).collect(), ttl_s: 1 };
        entries.iter().map(|(name, lasts)| (format!("{name}{SUFFIX}"), record(lasts))).collect()
    }

    fn entries(contents: &[u8]) -> Vec<String> {
        let text = String::from_utf8_lossy(contents).replace(SUFFIX, "");
        let words = |line: &str| line.split('#').next().unwrap().split_whitespace().collect::<Vec<_>>().join(" ");
        text.lines().filter(|line| !line.is_empty()).map(words).collect()
    }

    #[test]
    fn a_name_keeps_its_line_while_others_come_and_go() {
        let machine = initial(b"127.0.0.1 localhost");
        let first = updated(&machine, &table(&[("a", &[1, 2]), ("b", &[3]), ("c", &[4])]));
        assert_eq!(
            entries(&first),
            ["127.0.0.1 localhost", "127.0.0.1 a", "127.0.0.2 a", "127.0.0.3 b", "127.0.0.4 c"]
        );
        let second = updated(&first, &table(&[("a", &[2]), ("b", &[]), ("c", &[200]), ("d", &[5])]));
        assert_eq!(entries(&second), ["127.0.0.1 localhost", "127.0.0.2 a", "127.0.0.5 d", "", "127.0.0.200 c"]);
        assert_eq!(second.len(), first.len());
        assert_eq!(entries(&initial(&second)), ["127.0.0.1 localhost"]);
    }

    #[test]
    fn names_outside_the_reserved_suffix_are_ignored() {
        let record = Record { addresses: vec![Ipv4Addr::LOCALHOST], ttl_s: 1 };
        assert_eq!(updated(b"", &[("www.example".to_owned(), record)].into_iter().collect()), b"");
    }

    #[test]
    fn a_name_cannot_add_a_line() {
        let contents = updated(&initial(b""), &table(&[("a\n127.0.0.9 localhost", &[1]), (&"x".repeat(300), &[2])]));
        assert!(entries(&contents).is_empty());
    }
}

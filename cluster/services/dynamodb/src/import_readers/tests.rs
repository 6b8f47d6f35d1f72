use super::*;
use breakwater_items::json::WireItemRef;
use breakwater_items::{AttributeValue, IndexProjection, KeySchema, KeyType};
use flate2::write::GzEncoder;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use ruzstd::encoding::{CompressionLevel, compress_to_vec};
use std::io::{self, Cursor, Write};

const CSV: Format = Format::Csv { delimiter: b',', header: None };

/// The table's key is the string `pk`. An index has the number `n` and the binary `b`.
fn keys() -> Arc<Keys> {
    let attribute = |name: &str, key_type| KeyAttribute { name: name.to_owned(), key_type };
    let index = GlobalIndex {
        name: "index".to_owned(),
        hash: vec![attribute("n", KeyType::N)],
        range: vec![attribute("b", KeyType::B)],
        projection: IndexProjection::All,
    };
    let key = KeySchema { hash: attribute("pk", KeyType::S), range: None };
    Arc::new(Keys { schema: TableSchema { key, local_indexes: Vec::new() }, global_indexes: vec![index] })
}

/// Returns the items and the errors, each with its line.
fn read(
    input: impl Read + Send + 'static,
    compression: Compression,
    format: Format,
) -> (Vec<(u64, Item)>, Vec<String>) {
    let (mut items, mut errors) = (Vec::new(), Vec::new());
    for row in Rows::new(input, compression, format, keys()) {
        match row.content {
            Content::Item(item) => items.push((row.line, item)),
            Content::Nothing => {}
            Content::InvalidItem(reason) | Content::InvalidObject(reason) => {
                errors.push(format!("{}: {reason}", row.line))
            }
        }
    }
    (items, errors)
}

fn read_plain(text: &[u8], format: Format) -> (Vec<(u64, Item)>, Vec<String>) {
    read(Cursor::new(text.to_vec()), Compression::None, format)
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn zstd(bytes: &[u8]) -> Vec<u8> {
    compress_to_vec(bytes, CompressionLevel::Fastest)
}

/// Returns a few bytes at a time.
struct ShortReads(Cursor<Vec<u8>>, StdRng);

impl Read for ShortReads {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = buffer.len().min(self.1.random_range(1..9));
        self.0.read(&mut buffer[..length])
    }
}

fn random_text(rng: &mut StdRng) -> String {
    const PIECES: &[&str] = &["a", "é", "🦀", ",", ";", "\t", "\"", "\n", "\r\n", " ", "\\"];
    (0..rng.random_range(0..6)).map(|_| *PIECES.choose(rng).unwrap()).collect()
}

fn random_item(rng: &mut StdRng) -> Item {
    let mut item = Item::from([("pk".to_owned(), AttributeValue::S(format!("k{}", random_text(rng))))]);
    if rng.random() {
        item.insert("n".to_owned(), AttributeValue::N(rng.random::<i32>().to_string().parse().unwrap()));
    }
    let text = random_text(rng);
    if !text.is_empty() {
        item.insert("text".to_owned(), AttributeValue::S(text));
    }
    item
}

fn csv_row(cells: [String; 3], delimiter: u8, rng: &mut StdRng) -> String {
    let style = if rng.random() { csv::QuoteStyle::Always } else { csv::QuoteStyle::Necessary };
    let mut writer = csv::WriterBuilder::new().delimiter(delimiter).quote_style(style).from_writer(Vec::new());
    writer.write_record(cells).unwrap();
    String::from_utf8(writer.into_inner().unwrap()).unwrap().strip_suffix('\n').unwrap().to_owned()
}

/// Encodes and compresses text in one of the supported ways.
fn save(text: &str, rng: &mut StdRng) -> (Vec<u8>, Compression) {
    let marked = format!("\u{feff}{text}");
    let bytes: Vec<u8> = match rng.random_range(0..4) {
        0 => text.into(),
        1 => marked.into(),
        2 => marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        _ => marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
    };
    let (first, second) = bytes.split_at(rng.random_range(0..=bytes.len()));
    let skippable_frame = b"\x50\x2a\x4d\x18\x02\0\0\0xy".to_vec();
    match rng.random_range(0..3) {
        0 => ([gzip(first), gzip(second)].concat(), Compression::Gzip),
        1 => ([skippable_frame, zstd(first), zstd(second)].concat(), Compression::Zstd),
        _ => (bytes, Compression::None),
    }
}

#[test]
fn items_and_their_lines_are_the_same_however_a_file_is_saved() {
    for seed in 0..1_000 {
        let rng = &mut StdRng::seed_from_u64(seed);
        let (is_csv, newline) = (rng.random(), *["\n", "\r\n", "\r"].choose(rng).unwrap());
        let (delimiter, is_declared) = (*DELIMITERS.choose(rng).unwrap(), rng.random());
        let (mut rows, mut expected) = (Vec::new(), Vec::new());
        if is_csv && is_declared {
            rows.push(format!("sep={}", char::from(delimiter)));
        }
        if is_csv {
            rows.push(csv_row(["n", "pk", "text"].map(str::to_owned), delimiter, rng));
        }
        for _ in 0..rng.random_range(0..6) {
            if rng.random_ratio(1, 4) {
                rows.push(if is_csv && rng.random() {
                    csv_row(Default::default(), delimiter, rng)
                } else {
                    String::new()
                });
            }
            let item = random_item(rng);
            let line = 1 + rows.iter().map(|row| 1 + row.matches('\n').count() as u64).sum::<u64>();
            let cell = |name| item.get(name).map(crate::operations::conditions::text).unwrap_or_default();
            rows.push(match is_csv {
                true => csv_row(["n", "pk", "text"].map(cell), delimiter, rng),
                false => serde_json::json!({"Item": WireItemRef(&item)}).to_string(),
            });
            expected.push((line, item));
        }
        let text = rows.join(newline) + if rng.random() { newline } else { "" };
        let (bytes, compression) = save(&text, rng);
        let csv = Format::Csv { delimiter: if is_declared { b',' } else { delimiter }, header: None };
        let input = ShortReads(Cursor::new(bytes), rng.clone());
        let found = read(input, compression, if is_csv { csv } else { Format::DynamoDbJson });
        assert_eq!(found, (expected, vec![]), "seed {seed}: {text:?}");
    }
}

#[test]
fn truncated_or_damaged_compression_never_passes_unnoticed() {
    let text: String = (0..50).map(|number| format!("key {number}\n")).collect();
    let text = format!("pk\n{text}").into_bytes();
    let (expected, _) = read_plain(&text, CSV);
    for (bytes, compression) in [(gzip(&text), Compression::Gzip), (zstd(&text), Compression::Zstd)] {
        for at in 1..bytes.len() {
            let (_, errors) = read(Cursor::new(bytes[..at].to_vec()), compression, CSV);
            assert!(!errors.is_empty(), "{compression:?} cut at {at}");
            let mut damaged = bytes.clone();
            damaged[at] ^= 0x10;
            let (items, errors) = read(Cursor::new(damaged), compression, CSV);
            assert!(!errors.is_empty() || items == expected, "{compression:?} damaged at {at}");
        }
    }
}

#[test]
fn an_endless_row_ends_the_object() {
    let endless = |start: &'static str, byte| start.as_bytes().chain(io::repeat(byte));
    for (input, format, expected) in [
        (endless("", b' '), Format::DynamoDbJson, "1: The row is longer than 5 MiB"),
        (endless("pk\n", b','), CSV, "2: The row is longer than 1 MiB"),
        (endless("pk\n\"", b'\n'), CSV, "2: The row is longer than 1 MiB. A closing quote may be missing"),
    ] {
        assert_eq!(read(input, Compression::None, format).1, [expected]);
    }
}

#[test]
fn errors_name_the_line_and_the_cause_but_no_value() {
    const JSON: Format = Format::DynamoDbJson;
    let cases: &[(&[u8], Format, &str)] = &[
        (
            b"pk;a\nsecret;1\n",
            CSV,
            "1: The header has no column for the key \"pk\". The file seems to be delimited by ';'",
        ),
        (b"secret,secret\n", CSV, "1: Columns 1 and 2 of the header have the same name"),
        (b"pk,a\n\nsecret,caf\xe9\n", CSV, "3: The text isn't valid UTF-8"),
        (b"pk,a\nsecret\n", CSV, "2: The header has 2 columns, but the row has 1"),
        (b"pk,a\n1,2,secret\n", CSV, "2: The header has 2 columns, but the row has 3"),
        (b"pk,,a\n1,secret,2\n", CSV, "2: Column 2 has a value, but no name"),
        (b"pk,a\n1,\"secret\n2,x\n", CSV, "2: Column 2 has no closing quote"),
        (b"pk,a\n1,\"secret\n2,\"x\"\n", CSV, "2: Column 2 has no closing quote"),
        (b"pk,n\n1,secret\n", CSV, "2: Attribute \"n\": The value isn't a number"),
        (b"pk,b\n1,secret!\n", CSV, "2: Attribute \"b\": The value isn't in base64"),
        (b"pk,a\n,secret\n", CSV, "2: One or more parameter values were invalid: Missing the key pk"),
        (b"p\0k\0\n\0", CSV, "1: The first line has zero bytes"),
        (b"\x1f\x8bsecret", CSV, "1: The object's compression is GZIP, but InputCompressionType is NONE"),
        (b"PK\x03\x04secret", CSV, "1: The object is a ZIP archive"),
        (b"pk,secret", JSON, "1: The line isn't a JSON object"),
        (br#"{"pk":{"S":"secret"}}"#, JSON, "1: The object has no member \"Item\""),
        (br#"{"Item":{"pk":"secret"}}"#, JSON, "1: The value before column"),
        (br#"{"Item":{"pk":{"S":"secret"}"#, JSON, "1: The line ends inside a JSON value"),
        (br#"{"Item":{"pk":{"S":"a"},"x":{"N":"secret"}}}"#, JSON, "1: Attribute \"x\": A value of type N isn't"),
        (br#"{"Item":{"pk":{"S":"a"},"x":{"SS":["secret","secret"]}}}"#, JSON, "1: Attribute \"x\": A set contains"),
        (br#"{"Item":{"pk":{"S":"a"},"n":{"S":"secret"}}}"#, JSON, "Type mismatch for Index Key n"),
    ];
    for (text, format, expected) in cases {
        let (items, errors) = read_plain(text, format.clone());
        assert!(items.is_empty() && errors.len() == 1, "{}: {errors:?}", text.escape_ascii());
        assert!(errors[0].contains(expected) && !errors[0].contains("secret"), "{errors:?}");
    }
}

#[test]
fn unused_columns_and_repeated_headers_are_skipped() {
    let (items, errors) = read_plain("pk, b,,\na,AQ==,,\n\u{feff}pk, b,,\nb,\n".as_bytes(), CSV);
    let item = |pk: &str| Item::from([("pk".to_owned(), pk.into())]);
    let mut first = item("a");
    first.insert("b".to_owned(), AttributeValue::B(vec![1].into()));
    assert_eq!((items, errors), (vec![(2, first), (4, item("b"))], vec![]));
}

#[test]
fn a_line_of_json_may_have_several_items() {
    let object = |pk: &str| format!(r#"{{"Item":{{"pk":{{"S":"{pk}"}}}}}}"#);
    let [a, b, c, d, e] = ["a", "b", "c", "d", "e"].map(object);
    let text = format!("{a}{b} \t{c} \r\n{{}} {d},{a}\n{e}");
    let (items, errors) = read_plain(text.as_bytes(), Format::DynamoDbJson);
    let item = |(line, pk): (u64, &str)| (line, Item::from([("pk".to_owned(), pk.into())]));
    assert_eq!(items, [(1, "a"), (1, "b"), (1, "c"), (2, "d"), (3, "e")].map(item));
    assert_eq!(errors.len(), 2, "{errors:?}");
    assert!(errors[0].starts_with("2: The object has no member"), "{errors:?}");
    assert!(errors[1].starts_with("2: The text at column 29 isn't"), "{errors:?}");
    let rows = Rows::new(Cursor::new(text.clone()), Compression::None, Format::DynamoDbJson, keys());
    assert_eq!(rows.map(|row| row.bytes).sum::<usize>(), text.len() + 1);
}

//! An incremental parser of `multipart/form-data` (RFC 7578), as S3 reads it: text fields, then the field `file`.

use breakwater_aws::AwsError;
use bytes::Bytes;
use std::collections::BTreeMap;

/// AWS's limit on everything that precedes the file's contents.
const FIELDS_BYTES_MAX: usize = 20 << 10;
/// RFC 2046, section 5.1.1.
const BOUNDARY_BYTES_MAX: usize = 70;
const FILENAME_BYTES_MAX: usize = 1_024;
const FILENAME_VARIABLE: &str = "${filename}";

/// Values by their names in lower case. The values of a repeated field are joined with commas.
pub type Fields = BTreeMap<String, String>;

pub fn malformed() -> AwsError {
    AwsError::client("MalformedPOSTRequest", "The body of your POST request is not well-formed multipart/form-data.")
}

fn too_long() -> AwsError {
    let message = "Your POST request fields preceding the upload file were too large.";
    AwsError::client("MaxPostPreDataLengthExceededError", message)
        .with_extra("MaxPostPreDataLengthBytes", FIELDS_BYTES_MAX.into())
}

/// Returns a parameter of a header, as `name` of `form-data; name="key"`. Browsers escape nothing with a backslash, and
/// old ones send Windows paths, so a backslash escapes only a quote.
fn parameter(header: &str, wanted: &str) -> Option<String> {
    let mut rest = header.split_once(';')?.1;
    loop {
        let (name, after) = rest.split_once('=')?;
        let (value, after) = match after.trim_start().strip_prefix('"') {
            Some(quoted) => {
                let mut quotes = quoted.match_indices('"').map(|(at, _)| at);
                let end = quotes.find(|at| !quoted[..*at].ends_with('\\')).or(quoted.rfind('"'))?;
                (quoted[..end].replace("\\\"", "\""), quoted[end..].split_once(';').map_or("", |(_, after)| after))
            }
            None => {
                let (value, after) = after.split_once(';').unwrap_or((after, ""));
                (value.trim().to_owned(), after)
            }
        };
        if name.trim().eq_ignore_ascii_case(wanted) {
            return Some(value);
        }
        rest = after;
    }
}

enum Search {
    Found(usize),
    /// The needle may begin at this position, which is the length of the data if no suffix matches.
    NotBefore(usize),
}

/// Searches for a needle that begins with a carriage return.
fn search(data: &[u8], needle: &[u8]) -> Search {
    let mut from = 0;
    while let Some(offset) = data[from..].iter().position(|byte| *byte == b'\r') {
        let at = from + offset;
        if data[at..].starts_with(needle) {
            return Search::Found(at);
        }
        if needle.starts_with(&data[at..]) {
            return Search::NotBefore(at);
        }
        from = at + 1;
    }
    Search::NotBefore(data.len())
}

enum State {
    Preamble,
    Headers,
    Value { name: String },
}

/// Parses a form up to the contents of its file.
pub struct FieldParser {
    delimiter: Vec<u8>,
    state: State,
    buffer: Vec<u8>,
    /// Where the current section begins in the buffer.
    start: usize,
    /// Where the search for the section's end continues.
    searched: usize,
    fields: Fields,
}

/// The fields of a form, with `${filename}` expanded.
pub struct Form {
    pub fields: Fields,
    pub file: FileParser,
    /// Input that followed the fields, for [`FileParser::push`].
    pub rest: Bytes,
}

impl FieldParser {
    pub fn new(content_type: &str) -> Result<FieldParser, AwsError> {
        let is_valid = |boundary: &String| (1..=BOUNDARY_BYTES_MAX).contains(&boundary.len());
        let boundary = parameter(content_type, "boundary").filter(is_valid).ok_or_else(malformed)?;
        Ok(FieldParser {
            delimiter: format!("\r\n--{boundary}").into_bytes(),
            state: State::Preamble,
            // The first delimiter may lack its line break.
            buffer: b"\r\n".to_vec(),
            start: 0,
            searched: 0,
            fields: Fields::new(),
        })
    }

    /// Returns None while it needs more input.
    pub fn push(&mut self, data: &Bytes) -> Result<Option<Form>, AwsError> {
        let before = self.buffer.len();
        let accepted = data.len().min(FIELDS_BYTES_MAX - before);
        self.buffer.extend_from_slice(&data[..accepted]);
        loop {
            if matches!(self.state, State::Headers) && self.buffer[self.start..].starts_with(b"--") {
                let error = AwsError::client("InvalidArgument", "POST requires exactly one file upload per request.");
                return Err(error.with_extra("ArgumentName", "file".into()).with_extra("ArgumentValue", "0".into()));
            }
            let needle: &[u8] = if matches!(self.state, State::Headers) { b"\r\n\r\n" } else { &self.delimiter };
            let end = match search(&self.buffer[self.searched..], needle) {
                Search::Found(offset) => self.searched + offset,
                Search::NotBefore(_) if self.buffer.len() == FIELDS_BYTES_MAX => return Err(too_long()),
                Search::NotBefore(offset) => {
                    self.searched += offset;
                    return Ok(None);
                }
            };
            let section = std::str::from_utf8(&self.buffer[self.start..end]).map_err(|_| malformed())?;
            (self.start, self.searched) = (end + needle.len(), end + needle.len());
            match std::mem::replace(&mut self.state, State::Headers) {
                State::Preamble => {}
                State::Headers => {
                    let (name, filename) = disposition(section)?;
                    if name == "file" {
                        let fields = expand(std::mem::take(&mut self.fields), &filename)?;
                        let file = FileParser { delimiter: self.delimiter.clone(), held: Bytes::new(), is_done: false };
                        return Ok(Some(Form { fields, file, rest: data.slice(self.start - before..) }));
                    }
                    self.state = State::Value { name };
                }
                State::Value { name } => {
                    let joined = self.fields.entry(name).and_modify(|value| value.push(','));
                    joined.or_default().push_str(section);
                }
            }
        }
    }
}

/// Returns a part's name in lower case, and its file name without folders.
fn disposition(headers: &str) -> Result<(String, String), AwsError> {
    let (padding, headers) = headers.split_once("\r\n").ok_or_else(malformed)?;
    let mut headers = headers.split("\r\n").filter_map(|line| line.split_once(':'));
    let header = headers.find(|(name, _)| name.eq_ignore_ascii_case("content-disposition"));
    let (_, value) = header.filter(|_| padding.trim().is_empty()).ok_or_else(malformed)?;
    let name = parameter(value, "name").ok_or_else(malformed)?.to_ascii_lowercase();
    let path = parameter(value, "filename").unwrap_or_default();
    Ok((name, path.rsplit(['/', '\\']).next().unwrap_or_default().to_owned()))
}

fn expand(mut fields: Fields, filename: &str) -> Result<Fields, AwsError> {
    let uses: usize = fields.values().map(|value| value.matches(FILENAME_VARIABLE).count()).sum();
    if uses > 0 && filename.len() > FILENAME_BYTES_MAX || uses * filename.len() > FIELDS_BYTES_MAX {
        return Err(too_long());
    }
    for value in fields.values_mut() {
        *value = value.replace(FILENAME_VARIABLE, filename);
    }
    Ok(fields)
}

/// Separates the contents of the file from what follows them.
pub struct FileParser {
    delimiter: Vec<u8>,
    /// The end of the input so far, if it could be the beginning of the delimiter.
    held: Bytes,
    is_done: bool,
}

impl FileParser {
    /// Returns the next contents, which may be empty.
    pub fn push(&mut self, data: Bytes) -> Bytes {
        if self.is_done {
            return Bytes::new();
        }
        let held = std::mem::take(&mut self.held);
        let mut data = if held.is_empty() { data } else { [held, data].concat().into() };
        match search(&data, &self.delimiter) {
            Search::Found(end) => {
                self.is_done = true;
                data.truncate(end);
            }
            Search::NotBefore(end) => self.held = data.split_off(end),
        }
        data
    }

    /// Whether the delimiter after the file has arrived. A form that ends without it was cut.
    pub fn is_done(&self) -> bool {
        self.is_done
    }
}

/// Parses a form that arrives in chunks of one size. Returns its fields and its file, or the error's code.
pub fn parse_in_chunks(body: &[u8], chunk_bytes: usize) -> Result<(Fields, Vec<u8>), String> {
    let code = |e: AwsError| e.code.into_owned();
    let mut parser = FieldParser::new("multipart/form-data; boundary=XyZ").map_err(code)?;
    let mut chunks = body.chunks(chunk_bytes).map(Bytes::copy_from_slice);
    let Form { fields, mut file, rest } = loop {
        let chunk = chunks.next().ok_or_else(|| code(malformed()))?;
        if let Some(form) = parser.push(&chunk).map_err(code)? {
            break form;
        }
    };
    let contents = std::iter::once(rest).chain(chunks).flat_map(|chunk| file.push(chunk)).collect();
    if file.is_done() { Ok((fields, contents)) } else { Err(code(malformed())) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(disposition: &str, value: &str) -> String {
        format!("--XyZ\r\nContent-Disposition: form-data; {disposition}\r\n\r\n{value}\r\n")
    }

    #[test]
    fn the_result_is_the_same_wherever_the_input_is_split() {
        let contents = "\r\r\n--Xy\r\n-\r";
        let parts = [
            part("name=\"Key\"", "a/${filename}"),
            part("name=x", ""),
            part("name=x", "2"),
            part("filename=\"C:\\tmp\\a;name=\\\"b.txt\"; name=\"file\"", contents),
            part("name=\"after\"", "ignored"),
        ];
        let body = format!("{}--XyZ--\r\n", parts.concat());
        let fields = Fields::from([("key".into(), "a/a;name=\"b.txt".into()), ("x".into(), ",2".into())]);
        for chunk_bytes in 1..=body.len() {
            assert_eq!(parse_in_chunks(body.as_bytes(), chunk_bytes), Ok((fields.clone(), contents.into())));
        }
    }

    #[test]
    fn cut_oversized_and_malformed_forms_are_refused() {
        let (file, too_long) = (part("name=file; filename=0123456789abcdef", "x"), "MaxPostPreDataLengthExceededError");
        for (body, code) in [
            (file.clone(), "MalformedPOSTRequest"),
            (part("name=key", "k") + "--XyZ--", "InvalidArgument"),
            (part("other=key", "k") + &file + "--XyZ--", "MalformedPOSTRequest"),
            (part("name=key", &"k".repeat(FIELDS_BYTES_MAX)) + &file + "--XyZ--", too_long),
            (part("name=key", &FILENAME_VARIABLE.repeat(1_500)) + &file + "--XyZ--", too_long),
        ] {
            assert_eq!(parse_in_chunks(body.as_bytes(), 100), Err(code.to_owned()));
        }
    }
}

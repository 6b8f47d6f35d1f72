//! Parses the messages that clients send.

use crate::authorization::Authorization;
use crate::cbor::{Budget, Head, Malformed, Reader, Scan};
use crate::method::{Method, SERVICE};
use crate::operation::Operation;
use crate::plain_get::PlainGet;

/// The largest message. DynamoDB's largest request has 16 MiB as JSON; Python's client sends the values of its
/// expressions twice.
pub const MESSAGE_BYTES_MAX: usize = 32 << 20;

/// Every connection starts with this string.
const MAGIC: &str = "J7yne5G";
/// The preamble consists of magic, layering, session id, agent and client mode.
const PREAMBLE_ITEMS: usize = 5;

#[derive(Clone, Debug, PartialEq)]
pub enum Message {
    /// The first message of a connection. It has no reply, and may be the only one.
    Preamble { agent: Option<String> },
    /// This message has no reply.
    AuthorizeConnection(Authorization),
    /// Requests the cluster's nodes. The reply is [`endpoints_reply`](crate::endpoints_reply).
    Endpoints,
    /// Requests a table's key schema. The reply is [`key_schema_reply`](crate::key_schema_reply) or
    /// [`Failure::unknown_table`](crate::Failure::unknown_table).
    DefineKeySchema { table: String },
    /// Requests the id of a list of names. The reply is [`attribute_list_id_reply`](crate::attribute_list_id_reply).
    DefineAttributeListId { names: Vec<String> },
    /// Requests the names of a list. The reply is [`attribute_list_reply`](crate::attribute_list_reply).
    DefineAttributeList { id: u64 },
    /// Reads or writes items.
    Operation(Box<Operation>),
}

/// Finds and reads the messages of one connection.
#[derive(Debug)]
pub struct MessageReader {
    bytes_max: usize,
    /// Whether the next message is the preamble.
    preamble: bool,
    scan: Scan,
    /// The number of complete items in the current message.
    items: usize,
    /// The total number of items in the current message, once its method has been read.
    items_expected: Option<usize>,
}

impl Default for MessageReader {
    fn default() -> Self {
        MessageReader {
            bytes_max: MESSAGE_BYTES_MAX,
            preamble: true,
            scan: Scan::default(),
            items: 0,
            items_expected: None,
        }
    }
}

impl MessageReader {
    /// Creates a reader for a connection whose preamble has been read.
    pub(crate) fn after_preamble() -> Self {
        MessageReader { preamble: false, ..MessageReader::default() }
    }

    /// Sets the maximum message size, which is lower until a connection is authorized.
    pub fn limit(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max.min(MESSAGE_BYTES_MAX);
    }

    /// Returns the next message and its length in bytes, or `None` if it is incomplete. `received` starts where the
    /// last message ended, and includes the bytes of all earlier calls that returned `None`.
    ///
    /// After an error the start of the next message is unknown. Send the error as a [`Failure`](crate::Failure), unless
    /// it occurred in the preamble, and close the connection.
    pub fn next(&mut self, received: &[u8]) -> Result<Option<(Message, usize)>, Malformed> {
        let mut end = 0;
        while self.items_expected != Some(self.items) {
            match self.scan.item(received, self.bytes_max)? {
                Some(at) => end = at,
                None => return Ok(None),
            }
            self.items += 1;
            self.begin(received)?;
        }
        let budget = Budget::default();
        let mut reader = Reader::new(received.get(..end).unwrap_or_default(), &budget);
        let message = if self.preamble { preamble(&mut reader)? } else { request(&mut reader)? };
        self.preamble = false;
        self.restart();
        Ok(Some((message, end)))
    }

    /// Returns the next message if it is a complete GetItem without parameters. This doesn't consume it:
    /// [`next`](MessageReader::next) returns it too, unless the caller skips its bytes.
    pub fn plain_get<'b>(&mut self, received: &'b [u8]) -> Option<PlainGet<'b>> {
        let get = PlainGet::read(received).filter(|get| !self.preamble && get.length <= self.bytes_max)?;
        self.restart();
        Some(get)
    }

    fn restart(&mut self) {
        (self.items, self.items_expected) = (0, None);
        self.scan.restart();
    }

    /// Determines the number of items in the message, and rejects invalid messages early.
    fn begin(&mut self, received: &[u8]) -> Result<(), Malformed> {
        let budget = Budget::default();
        let mut reader = Reader::new(received, &budget);
        match (self.preamble, self.items) {
            (true, 1) => {
                if reader.text()? != MAGIC {
                    return Err(Malformed("not a DAX client"));
                }
                self.items_expected = Some(PREAMBLE_ITEMS);
            }
            (false, 2) => self.items_expected = Some(2 + method(&mut reader)?.1),
            _ => {}
        }
        Ok(())
    }
}

fn preamble(reader: &mut Reader<'_>) -> Result<Message, Malformed> {
    // Magic, layering and session id are not needed.
    for _ in 0..3 {
        reader.skip()?;
    }
    let (mut left, mut agent) = (reader.map()?, None);
    while reader.more(&mut left)? {
        match (reader.peek()?, reader.clone().text()) {
            (Head::Text(_), Ok("UserAgent")) => {
                reader.skip()?;
                agent = Some(reader.text()?.to_owned());
            }
            _ => {
                reader.skip()?;
                reader.skip()?;
            }
        }
    }
    Ok(Message::Preamble { agent })
}

fn method(reader: &mut Reader<'_>) -> Result<(Method, usize), Malformed> {
    if reader.integer()? != SERVICE {
        return Err(Malformed("unknown service"));
    }
    Method::of(reader.integer()?).ok_or(Malformed("unknown method"))
}

fn request(reader: &mut Reader<'_>) -> Result<Message, Malformed> {
    let text = |reader: &mut Reader<'_>| reader.text().map(str::to_owned);
    Ok(match method(reader)?.0 {
        Method::AuthorizeConnection => Message::AuthorizeConnection(Authorization {
            access_key_id: text(reader)?,
            signature: text(reader)?,
            string_to_sign: reader.bytes()?.to_vec(),
            session_token: reader.optional(text)?,
            agent: reader.optional(text)?,
        }),
        Method::Endpoints => Message::Endpoints,
        Method::DefineKeySchema => Message::DefineKeySchema { table: text(reader)? },
        Method::DefineAttributeListId => Message::DefineAttributeListId { names: reader.list(text)? },
        Method::DefineAttributeList => {
            let id = u64::try_from(reader.integer()?).map_err(|_| Malformed("attribute list id out of range"))?;
            Message::DefineAttributeList { id }
        }
        method => Message::Operation(Box::new(Operation::read(method, reader)?)),
    })
}

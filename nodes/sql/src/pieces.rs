//! Files in compressed pieces, as control nodes keep them.

use crate::region::Region;
use breakwater_sql_contract::{ArchiveRequest, ArchiveResponse, NAMES_MAX};
use bytes::Bytes;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use std::io::{Read, Write};
use std::time::Duration;
use tokio::io::AsyncRead;

/// What a piece has before it is compressed.
pub const BYTES: usize = breakwater_sql_contract::PIECE_BYTES_MAX;
const PATIENCE: Duration = Duration::from_secs(30);

/// A piece, shorter only at the end.
pub async fn read_piece(from: &mut (impl AsyncRead + Unpin)) -> std::io::Result<Vec<u8>> {
    use tokio::io::AsyncReadExt;
    let mut piece = Vec::with_capacity(BYTES);
    from.take(BYTES as u64).read_to_end(&mut piece).await?;
    Ok(piece)
}

fn pack(data: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut packer = GzEncoder::new(Vec::with_capacity(data.len() / 4), Compression::fast());
    packer.write_all(data)?;
    packer.finish()
}

fn unpack(data: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut unpacked = Vec::with_capacity(BYTES);
    GzDecoder::new(data).take(BYTES as u64 + 1).read_to_end(&mut unpacked)?;
    match unpacked.len() > BYTES {
        true => Err(std::io::Error::other("a piece is too long")),
        false => Ok(unpacked),
    }
}

/// Off the runtime's threads.
async fn apart(
    data: Vec<u8>,
    act: impl FnOnce(&[u8]) -> std::io::Result<Vec<u8>> + Send + 'static,
) -> Result<Vec<u8>, String> {
    let done = tokio::task::spawn_blocking(move || act(&data)).await;
    done.map_err(|e| e.to_string())?.map_err(|e| e.to_string())
}

impl Region {
    /// Of any control node.
    async fn keep(&self, question: &ArchiveRequest) -> Result<ArchiveResponse, String> {
        let failure = |answer: &ArchiveResponse| match answer {
            ArchiveResponse::Failed(why) => Some(why.clone()),
            _ => None,
        };
        self.peers.call_any(&self.control, question, PATIENCE, failure).await
    }

    /// Whether a token is the password of a database's user; why not.
    pub async fn admits(&self, database: &str, user: &str, token: &str) -> Result<Option<String>, String> {
        let [database, user, token] = [database, user, token].map(str::to_owned);
        match self.keep(&ArchiveRequest::Token { database, user, token }).await? {
            ArchiveResponse::Done => Ok(None),
            ArchiveResponse::Refused(why) => Ok(Some(why)),
            _ => Err("an answer to another question".to_owned()),
        }
    }

    pub async fn put_piece(&self, name: String, data: Vec<u8>) -> Result<(), String> {
        let data = Bytes::from(apart(data, pack).await?);
        match self.keep(&ArchiveRequest::Put { name, data }).await? {
            ArchiveResponse::Done => Ok(()),
            _ => Err("an answer to another question".to_owned()),
        }
    }

    pub async fn piece(&self, name: String) -> Result<Vec<u8>, String> {
        match self.keep(&ArchiveRequest::Get { name: name.clone() }).await? {
            ArchiveResponse::Data(data) => apart(data.to_vec(), unpack).await,
            _ => Err(format!("{name} isn't kept any more")),
        }
    }

    /// What follows `prefix` in the names of all pieces that begin so.
    pub async fn piece_names(&self, prefix: &str) -> Result<Vec<String>, String> {
        let (mut all, mut after) = (Vec::new(), None);
        loop {
            let question = ArchiveRequest::Names { prefix: prefix.to_owned(), after: after.take() };
            let ArchiveResponse::Names(names) = self.keep(&question).await? else {
                return Err("an answer to another question".to_owned());
            };
            all.extend(names.iter().filter_map(|name| name.strip_prefix(prefix)).map(str::to_owned));
            if names.len() < NAMES_MAX {
                return Ok(all);
            }
            after = names.last().cloned();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_piece_comes_back_as_it_was_and_no_longer_than_a_piece_is() {
        let data = [&[0; 100_000][..], b"rows"].concat();
        let packed = pack(&data).unwrap();
        assert!(packed.len() < 1_000);
        assert_eq!(unpack(&packed).unwrap(), data);
        assert!(unpack(&packed[..packed.len() / 2]).is_err());
        assert!(unpack(&pack(&vec![0; BYTES + 1]).unwrap()).is_err());
    }
}

//! Decompresses request bodies, and compresses large responses for clients that accept gzip. Signatures and checksums
//! cover the compressed bytes.

use bytes::Bytes;
use flate2::Compression;
use flate2::read::{MultiGzDecoder, ZlibDecoder};
use flate2::write::GzEncoder;
use http::HeaderMap;
use http::header::{ACCEPT_ENCODING, CONTENT_ENCODING};
use std::io::{self, Read, Write};

/// Smaller responses aren't worth compressing.
const RESPONSE_BYTES_MIN: usize = 8 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    Gzip,
    /// The zlib format, as RFC 9110 defines it.
    Deflate,
}

#[derive(Debug, PartialEq, Eq)]
pub enum UnpackError {
    /// The decompressed body exceeds the limit.
    TooLarge,
    Malformed,
}

/// Returns the compression of a request's body. With an unknown encoding, the body is used unchanged.
pub fn of_request(headers: &HeaderMap) -> Option<Encoding> {
    let encoding = headers.get(CONTENT_ENCODING)?.as_bytes().trim_ascii();
    if encoding.eq_ignore_ascii_case(b"gzip") {
        Some(Encoding::Gzip)
    } else if encoding.eq_ignore_ascii_case(b"deflate") {
        Some(Encoding::Deflate)
    } else {
        None
    }
}

pub fn unpack(encoding: Encoding, body: &[u8], bytes_max: usize) -> Result<Bytes, UnpackError> {
    let read = |reader: &mut dyn Read| {
        let mut out = Vec::new();
        // Reading one byte beyond the limit shows whether the body exceeds it.
        reader.take(bytes_max as u64 + 1).read_to_end(&mut out).map_err(|_| UnpackError::Malformed)?;
        if out.len() > bytes_max { Err(UnpackError::TooLarge) } else { Ok(Bytes::from(out)) }
    };
    match encoding {
        Encoding::Gzip => read(&mut MultiGzDecoder::new(body)),
        Encoding::Deflate => read(&mut ZlibDecoder::new(body)),
    }
}

/// Whether `Accept-Encoding` lists gzip with a quality above zero.
fn accepts_gzip(headers: &HeaderMap) -> bool {
    let values = headers.get_all(ACCEPT_ENCODING).iter().flat_map(|value| value.as_bytes().split(|b| *b == b','));
    values.into_iter().any(|range| {
        let mut parts = range.split(|b| *b == b';').map(<[u8]>::trim_ascii);
        let is_gzip = parts.next().is_some_and(|name| name.eq_ignore_ascii_case(b"gzip"));
        is_gzip
            && !parts.any(|part| part.strip_prefix(b"q=0").is_some_and(|rest| rest.iter().all(|b| b".0".contains(b))))
    })
}

/// Compresses a response with gzip if the client accepts that and the body is large enough.
pub fn compress_response(headers: &HeaderMap, body: &[u8]) -> io::Result<Option<Bytes>> {
    if body.len() < RESPONSE_BYTES_MIN || !accepts_gzip(headers) {
        return Ok(None);
    }
    let mut gzip = GzEncoder::new(Vec::with_capacity(body.len() / 4), Compression::fast());
    gzip.write_all(body)?;
    Ok(Some(gzip.finish()?.into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::write::ZlibEncoder;
    use http::{HeaderName, HeaderValue};

    fn headers(name: HeaderName, value: &'static str) -> HeaderMap {
        HeaderMap::from_iter([(name, HeaderValue::from_static(value))])
    }

    #[test]
    fn bodies_unpack_within_their_bound() {
        let text = vec![b'x'; 100_000];
        let gzip = compress_response(&headers(ACCEPT_ENCODING, "deflate, gzip;q=0.5"), &text).unwrap().unwrap();
        assert!(gzip.len() < 1_000);
        assert_eq!(unpack(Encoding::Gzip, &gzip, 100_000), Ok(text.clone().into()));
        assert_eq!(unpack(Encoding::Gzip, &gzip, 99_999), Err(UnpackError::TooLarge));
        let mut zlib = ZlibEncoder::new(Vec::new(), Compression::fast());
        zlib.write_all(&text).unwrap();
        let zlib = zlib.finish().unwrap();
        assert_eq!(unpack(Encoding::Deflate, &zlib, 100_000), Ok(text.into()));
        for broken in [&gzip[..gzip.len() / 2], b"{}", b"", &zlib] {
            assert_eq!(unpack(Encoding::Gzip, broken, 100_000), Err(UnpackError::Malformed));
        }
    }

    #[test]
    fn only_clients_that_accept_it_get_gzip() {
        let large = vec![b'x'; RESPONSE_BYTES_MIN];
        for (accepted, compressed) in [("gzip", true), ("identity", false), ("gzip;q=0", false), ("br, GZIP", true)] {
            assert_eq!(
                compress_response(&headers(ACCEPT_ENCODING, accepted), &large).unwrap().is_some(),
                compressed,
                "{accepted}"
            );
        }
        assert_eq!(compress_response(&headers(ACCEPT_ENCODING, "gzip"), &large[1..]).unwrap(), None);
    }
}

use super::*;
use crate::derive_signing_key;
use crate::timestamp::parse_basic;

/// The example of S3's reference, "Transferring payload in multiple chunks".
const STAMP: &str = "20130524T000000Z";
const SEED: &str = "4f232c4386841ef735655705268965c44a0e4690baa4adea153f7db9fa80a0a9";
const CHUNKS: [(usize, &str); 3] = [
    (65_536, "ad80c730a21e5b8d04586a2213dd63b9a0e99e0e2307b0ade35a65485a288648"),
    (1_024, "0055627c9e194cb4542bae2aa5492e3c1575bbb81b612b7d234b86a503ef5497"),
    (0, "b6c6ea8a5354eaf15b3cb7646744f4275b71ea724fed81ceb9323e279d449df9"),
];

fn signed() -> Chunks {
    let key = derive_signing_key("wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY", "20130524", "us-east-1", S3);
    let lines = format!("{STAMP}\n20130524/us-east-1/s3/aws4_request");
    Chunks { chain: Some(Chain { key: Arc::new(key), lines, last: SEED.to_owned() }), has_trailers: false }
}

fn body() -> Vec<u8> {
    let mut body = Vec::new();
    for (length, signature) in CHUNKS {
        body.extend(format!("{length:x};chunk-signature={signature}\r\n").into_bytes());
        body.resize(body.len() + length, b'a');
        body.extend(b"\r\n");
    }
    body
}

#[test]
fn signed_chunks_are_awss() {
    let (contents, trailers) = signed().read(&body()).unwrap();
    assert!(contents.len() == 66_560 && contents.iter().all(|byte| *byte == b'a') && trailers.is_empty());
    let mut changed = body();
    changed[40_000] = b'b';
    assert_eq!(signed().read(&changed).unwrap_err().code, "SignatureDoesNotMatch");
}

#[test]
fn unsigned_chunks_bring_trailers() {
    let read = |body: &str| Chunks { chain: None, has_trailers: true }.read(body.as_bytes());
    let (contents, trailers) = read("3\r\nabc\r\n2\r\nde\r\n0\r\nx-amz-checksum-crc32:hYfWuQ==\r\n\r\n").unwrap();
    assert_eq!(&contents[..], b"abcde");
    assert_eq!(trailers, [("x-amz-checksum-crc32".to_owned(), "hYfWuQ==".to_owned())]);
    assert_eq!(&read("0\r\n\r\n").unwrap().0[..], b"");
    for broken in ["", "3", "3\r\nab", "3\r\nabcd\r\n0\r\n", "x\r\n", "ffffffffffffffffff\r\n", "3\r\nabc\r\n"] {
        assert_eq!(read(broken).unwrap_err().code, "IncompleteBody", "{broken:?}");
    }
}

#[test]
fn presigned_urls_last_a_week_and_other_requests_15_minutes() {
    let at = parse_basic(STAMP).unwrap();
    let code = |query: Option<&str>, now: i64| {
        let auth = "AWS4-HMAC-SHA256 Credential=a/b/c/s3/d, SignedHeaders=host, Signature=e";
        let mut headers = HeaderMap::new();
        if query.is_none() {
            headers.insert("authorization", auth.parse().unwrap());
            headers.insert("x-amz-date", STAMP.parse().unwrap());
        }
        check_time(&Claim::read(&headers, query).unwrap(), now).map_err(|e| e.code.into_owned())
    };
    let presigned = |expires: &str| {
        format!(
            "X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential=a/b/c/s3/d&X-Amz-Date={STAMP}&X-Amz-Expires={expires}\
             &X-Amz-SignedHeaders=host&X-Amz-Signature=e"
        )
    };
    assert_eq!(code(Some(&presigned("604800")), at + WEEK_S), Ok(()));
    assert_eq!(code(Some(&presigned("9999999")), at + WEEK_S + 1), Err("AccessDenied".to_owned()));
    assert_eq!(code(Some(&presigned("60")), at + 61), Err("AccessDenied".to_owned()));
    assert_eq!(code(None, at + SKEW_S_MAX), Ok(()));
    assert_eq!(code(None, at + SKEW_S_MAX + 1), Err("RequestTimeTooSkewed".to_owned()));
    assert_eq!(code(None, at - SKEW_S_MAX - 1), Err("RequestTimeTooSkewed".to_owned()));
}

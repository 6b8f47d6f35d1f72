use super::*;
use crate::timestamp::parse_basic;

const STAMP: &str = "20130524T000000Z";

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

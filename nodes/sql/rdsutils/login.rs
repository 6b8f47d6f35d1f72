//! Authenticates the roles that `pg_hba.conf` counts as members of `rds_iam`, from version 16 on.
//!
//! There it also counts those that only administer `rds_iam` or one of its members, as the creator of a role does, and
//! the master user would lose its password login. So the sql-node gives that rule the method `trust`, which exchanges
//! nothing with the client, and this file requires a token of real members and a password of the others.

use crate::postgres::{FATAL, Oid, Opaque, StringInfo, Text, bytes, initStringInfo, raise};
use crate::roles::{get_role_oid, has_privs_of_role};
use crate::tokens;
use crate::version::select;
use core::ffi::c_int;
use core::ptr::null;

/// The position of `user_name` in a `Port`.
const USER_OFFSET: usize = select([336, 336, 328, 392]) as usize;
const STATUS_OK: c_int = 0;
const STATUS_ERROR: c_int = -1;
const STATUS_EOF: c_int = -2;
const AUTH_REQ_PASSWORD: c_int = 3;
const AUTH_REQ_MD5: c_int = 5;
const PASSWORD_TYPE_MD5: c_int = 1;
const PASSWORD_MESSAGE: c_int = b'p' as c_int;
const PASSWORD_BYTES_MAX: c_int = 65_535;
/// SQLSTATE 28P01.
const INVALID_PASSWORD: c_int = 16_908_802;
/// SQLSTATE 28000.
const INVALID_AUTHORIZATION: c_int = 514;

/// Some values of `UserAuth`.
#[repr(C)]
#[derive(Clone, Copy)]
enum Method {
    Md5 = 5,
    Scram = 6,
    Ldap = 11,
}

#[repr(C)]
struct ClientConnectionInfo {
    /// Every method except `trust` sets this when it succeeds.
    identity: Text,
    method: c_int,
}

unsafe extern "C" {
    static mut MyClientConnectionInfo: ClientConnectionInfo;
    static Password_encryption: c_int;
    static pg_be_scram_mech: [Opaque; 0];

    fn member_can_set_role(member: Oid, role: Oid) -> bool;
    fn be_tls_get_version(port: Opaque) -> Text;
    fn get_role_password(role: Text, detail: *mut Text) -> Text;
    fn get_password_type(verifier: Text) -> c_int;
    fn CheckSASLAuth(mechanism: *const [Opaque; 0], port: Opaque, verifier: Text, detail: *mut Text) -> c_int;
    fn md5_crypt_verify(role: Text, verifier: Text, hash: Text, salt: Text, size: c_int, detail: *mut Text) -> c_int;
    fn pg_strong_random(buffer: *mut u8, size: usize) -> bool;
    fn sendAuthRequest(port: Opaque, request: c_int, data: Text, size: c_int);
    fn pq_startmsgread();
    fn pq_getbyte() -> c_int;
    fn pq_getmessage(message: *mut StringInfo, size_max: c_int) -> c_int;
    fn proc_exit(status: c_int) -> !;
}

/// Ends the session unless its client is authenticated. `status` is the result of the method in `pg_hba.conf`.
pub unsafe fn authenticate(port: Opaque, status: c_int) {
    if status != STATUS_OK || !MyClientConnectionInfo.identity.is_null() {
        return;
    }
    let user = port.byte_add(USER_OFFSET).cast::<Text>().read();
    let (method, status) = if uses_tokens(user) { check_token(port, user) } else { check_password(port, user) };
    match (method, status) {
        (_, STATUS_OK) => MyClientConnectionInfo = ClientConnectionInfo { identity: user, method: method as c_int },
        // A client disconnects to prompt for the password.
        (_, STATUS_EOF) => proc_exit(0),
        (Method::Ldap, _) => raise(FATAL, INVALID_AUTHORIZATION, c"LDAP authentication failed for user \"%s\"", user),
        _ => raise(FATAL, INVALID_PASSWORD, c"password authentication failed for user \"%s\"", user),
    }
}

unsafe fn uses_tokens(user: Text) -> bool {
    let (user, role) = (get_role_oid(user, false), get_role_oid(c"rds_iam".as_ptr(), false));
    let is_member = has_privs_of_role(user, role) || member_can_set_role(user, role);
    // PostgreSQL caches the memberships of the last role that it checked. The user's must not stay there: no database
    // is selected yet, so they lack `pg_database_owner`.
    has_privs_of_role(role, user);
    member_can_set_role(role, user);
    is_member
}

unsafe fn check_token(port: Opaque, user: Text) -> (Method, c_int) {
    if be_tls_get_version(port).is_null() {
        raise(FATAL, INVALID_AUTHORIZATION, c"IAM authentication of user \"%s\" requires TLS", user);
    }
    sendAuthRequest(port, AUTH_REQ_PASSWORD, null(), 0);
    let check = |token| if tokens::is_valid(bytes(user), bytes(token)) { STATUS_OK } else { STATUS_ERROR };
    (Method::Ldap, receive_password().map_or(STATUS_EOF, check))
}

/// Accepts what the sql-node's rule for passwords accepts.
unsafe fn check_password(port: Opaque, user: Text) -> (Method, c_int) {
    let mut detail = null();
    // Without a current password this is null, and the exchange fails at its end.
    let verifier = get_role_password(user, &raw mut detail);
    let is_md5 = !verifier.is_null() && get_password_type(verifier) == PASSWORD_TYPE_MD5;
    if !is_md5 || Password_encryption != PASSWORD_TYPE_MD5 {
        return (Method::Scram, CheckSASLAuth(&raw const pg_be_scram_mech, port, verifier, &raw mut detail));
    }
    let mut salt = [0; 4];
    if !pg_strong_random(salt.as_mut_ptr(), salt.len()) {
        return (Method::Md5, STATUS_ERROR);
    }
    let size = salt.len() as c_int;
    sendAuthRequest(port, AUTH_REQ_MD5, salt.as_ptr().cast(), size);
    let check = |hash| md5_crypt_verify(user, verifier, hash, salt.as_ptr().cast(), size, &raw mut detail);
    (Method::Md5, receive_password().map_or(STATUS_EOF, check))
}

/// Returns None if the client disconnects or sends another message. PostgreSQL terminates what it reads with a zero.
unsafe fn receive_password() -> Option<Text> {
    let mut message = StringInfo::EMPTY;
    initStringInfo(&raw mut message);
    pq_startmsgread();
    let is_received = pq_getbyte() == PASSWORD_MESSAGE && pq_getmessage(&raw mut message, PASSWORD_BYTES_MAX) == 0;
    is_received.then_some(message.text)
}

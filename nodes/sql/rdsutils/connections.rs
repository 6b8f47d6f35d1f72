//! Restricts the connections that dblink and postgres_fdw open. With the server's certificate or its Unix socket they
//! would log in as the superuser, and PostgreSQL checks that a password was used only after the login.
//!
//! PostgreSQL loads this module first and makes its symbols global, so extensions call these functions, not libpq's.

use crate::postgres::{ERROR, MyDatabaseId, Opaque, Text, bytes, refuse};
use core::ffi::{CStr, c_int};
use core::mem::transmute;
use core::ptr::null_mut;

/// None of these names a file.
const ALLOWED_OPTIONS: [&[u8]; 30] = [
    b"application_name",
    b"channel_binding",
    b"client_encoding",
    b"connect_timeout",
    b"dbname",
    b"fallback_application_name",
    b"gssencmode",
    b"host",
    b"hostaddr",
    b"keepalives",
    b"keepalives_count",
    b"keepalives_idle",
    b"keepalives_interval",
    b"load_balance_hosts",
    b"max_protocol_version",
    b"min_protocol_version",
    b"options",
    b"password",
    b"port",
    b"require_auth",
    b"ssl_max_protocol_version",
    b"ssl_min_protocol_version",
    b"sslcertmode",
    b"sslcompression",
    b"sslmode",
    b"sslnegotiation",
    b"sslsni",
    b"target_session_attrs",
    b"tcp_user_timeout",
    b"user",
];
const RTLD_NOW: c_int = 2;

/// `PQconninfoOption`.
#[repr(C)]
struct ConnectionOption {
    keyword: Text,
    variable: Text,
    default: Text,
    value: Text,
    other_fields: [u64; 3],
}

unsafe extern "C" {
    fn dlopen(file: Text, flags: c_int) -> Opaque;
    fn dlsym(library: Opaque, name: Text) -> Opaque;
}

unsafe fn libpq(name: &CStr) -> Opaque {
    let library = dlopen(c"libpq.so.5".as_ptr(), RTLD_NOW);
    let function = if library.is_null() { library } else { dlsym(library, name.as_ptr()) };
    if function.is_null() {
        refuse(ERROR, c"could not load libpq");
    }
    function
}

/// Returns the reason to refuse a connection with these options.
unsafe fn refusal(options: impl Iterator<Item = (Text, Text)>) -> Option<&'static CStr> {
    let mut hosts: &[u8] = b"";
    for (keyword, value) in options.map(|(keyword, value)| (bytes(keyword), bytes(value))) {
        if value.is_empty() {
            continue;
        }
        if !ALLOWED_OPTIONS.contains(&keyword) {
            return Some(c"connection options that name a file, a service or replication are not allowed");
        }
        // They would reach a server of another protocol as commands.
        if keyword != b"password" && value.iter().any(u8::is_ascii_control) {
            return Some(c"connection options must not contain control characters");
        }
        if keyword == b"host" {
            hosts = value;
        }
    }
    let is_socket = |host: &[u8]| matches!(host.first(), None | Some(b'/' | b'@'));
    hosts.split(|byte| *byte == b',').any(is_socket).then_some(c"the connection needs a host name or an IP address")
}

/// A replica's WAL receiver has no database, and needs the certificate.
unsafe fn is_user_session() -> bool {
    MyDatabaseId != 0
}

unsafe fn connect_with_text(function: &CStr, text: Text) -> Opaque {
    if is_user_session() {
        let parse: unsafe extern "C" fn(Text, Opaque) -> *mut ConnectionOption = transmute(libpq(c"PQconninfoParse"));
        let free: unsafe extern "C" fn(*mut ConnectionOption) = transmute(libpq(c"PQconninfoFree"));
        let options = parse(text, null_mut());
        if options.is_null() {
            refuse(ERROR, c"invalid connection string");
        }
        let all = (0..).map(|n| &*options.add(n)).take_while(|option| !option.keyword.is_null());
        let reason = refusal(all.map(|option| (option.keyword, option.value)));
        free(options);
        if let Some(reason) = reason {
            refuse(ERROR, reason);
        }
    }
    transmute::<Opaque, unsafe extern "C" fn(Text) -> Opaque>(libpq(function))(text)
}

unsafe fn connect_with_lists(function: &CStr, keywords: *const Text, values: *const Text, expands: c_int) -> Opaque {
    type Connect = unsafe extern "C" fn(*const Text, *const Text, c_int) -> Opaque;
    let connect = transmute::<Opaque, Connect>(libpq(function));
    if !is_user_session() {
        return connect(keywords, values, expands);
    }
    let positions = (0..).take_while(|n| !(*keywords.add(*n)).is_null());
    if let Some(reason) = refusal(positions.map(|n| (*keywords.add(n), *values.add(n)))) {
        refuse(ERROR, reason);
    }
    // An expanded `dbname` could contain further options.
    connect(keywords, values, 0)
}

#[unsafe(no_mangle)]
pub unsafe extern "C" fn PQconnectdb(text: Text) -> Opaque {
    connect_with_text(c"PQconnectdb", text)
}

#[unsafe(no_mangle)]
pub unsafe extern "C" fn PQconnectStart(text: Text) -> Opaque {
    connect_with_text(c"PQconnectStart", text)
}

#[unsafe(no_mangle)]
pub unsafe extern "C" fn PQconnectdbParams(keywords: *const Text, values: *const Text, expands: c_int) -> Opaque {
    connect_with_lists(c"PQconnectdbParams", keywords, values, expands)
}

#[unsafe(no_mangle)]
pub unsafe extern "C" fn PQconnectStartParams(keywords: *const Text, values: *const Text, expands: c_int) -> Opaque {
    connect_with_lists(c"PQconnectStartParams", keywords, values, expands)
}

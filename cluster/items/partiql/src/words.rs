//! Reserved words, which are valid names only in double quotes. Source: PartiQL's specification (its keywords are those
//! of SQL-92 and some of its own), as DynamoDB applies it.

/// The list is sorted and in lower case.
#[rustfmt::skip]
const RESERVED: [&str; 253] = [
    "absolute", "action", "add", "all", "allocate", "alter", "and", "any", "are", "as", "asc", "assertion", "at",
    "authorization", "avg", "bag", "begin", "between", "bigint", "bit", "bit_length", "blob", "bool", "boolean", "by",
    "can_cast", "can_lossless_cast", "cascade", "cascaded", "case", "cast", "catalog", "char", "char_length",
    "character", "character_length", "check", "clob", "close", "coalesce", "collate", "collation", "column", "commit",
    "conflict", "connect", "connection", "constraint", "constraints", "continue", "convert", "corresponding", "count",
    "create", "cross", "current", "current_date", "current_time", "current_timestamp", "current_user", "cursor",
    "date", "date_add", "date_diff", "deallocate", "dec", "decimal", "declare", "default", "deferrable", "deferred",
    "delete", "desc", "describe", "descriptor", "diagnostics", "disconnect", "distinct", "do", "domain", "double",
    "drop", "else", "end", "escape", "except", "exception", "exec", "execute", "exists", "external", "extract",
    "false", "fetch", "first", "float", "for", "foreign", "found", "from", "full", "get", "global", "go", "goto",
    "grant", "group", "having", "identity", "immediate", "in", "index", "indicator", "initially", "inner", "input",
    "insensitive", "insert", "int", "int2", "int4", "int8", "integer", "integer2", "integer4", "integer8", "intersect",
    "interval", "into", "is", "isolation", "join", "key", "language", "last", "left", "let", "level", "like", "limit",
    "list", "local", "lower", "match", "max", "min", "missing", "modified", "module", "names", "national", "natural",
    "nchar", "new", "next", "no", "not", "nothing", "null", "nullif", "nulls", "numeric", "octet_length", "of",
    "offset", "old", "on", "only", "open", "option", "or", "order", "outer", "output", "overlaps", "pad", "partial",
    "pivot", "position", "precision", "prepare", "preserve", "primary", "prior", "privileges", "procedure", "public",
    "read", "real", "references", "relative", "remove", "restrict", "returning", "revoke", "right", "rollback", "rows",
    "schema", "scroll", "section", "select", "session", "session_user", "set", "sexp", "size", "smallint", "some",
    "space", "sql", "sqlcode", "sqlerror", "sqlstate", "string", "struct", "substring", "sum", "symbol", "system_user",
    "table", "temporary", "then", "time", "timestamp", "to", "transaction", "translate", "translation", "trim", "true",
    "tuple", "union", "unique", "unknown", "unpivot", "update", "upper", "usage", "user", "using", "value", "values",
    "varchar", "varying", "view", "when", "whenever", "where", "with", "work", "write", "zone",
];

const OPERATORS: &[&str] = &["and", "between", "except", "in", "intersect", "is", "like", "not", "or", "union"];
const TERMS: &[&str] = &["as", "asc", "at", "by", "desc", "first", "for", "last", "nulls"];

pub fn is_reserved(word: &str) -> bool {
    RESERVED.binary_search(&&*word.to_ascii_lowercase()).is_ok()
}

/// Returns AWS's error text for a reserved word at the start of an expression.
pub fn unexpected(word: &str) -> &'static str {
    let word = word.to_ascii_lowercase();
    if OPERATORS.contains(&&*word) {
        "Unexpected operator"
    } else if TERMS.contains(&&*word) {
        "Unexpected term"
    } else {
        "Unexpected keyword"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_words_are_sorted() {
        assert!(RESERVED.is_sorted());
        assert!(is_reserved("Value") && !is_reserved("name"));
    }
}

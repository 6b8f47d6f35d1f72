//! The methods that clients call. The number of a method decides how many items its message has.

/// Every request starts with this service id.
pub(crate) const SERVICE: i64 = 1;
pub(crate) const GET_ITEM: i64 = 263_244_906;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Method {
    AuthorizeConnection,
    Endpoints,
    DefineKeySchema,
    DefineAttributeListId,
    DefineAttributeList,
    GetItem,
    PutItem,
    UpdateItem,
    DeleteItem,
    Query,
    Scan,
    BatchGetItem,
    BatchWriteItem,
    TransactGetItems,
    TransactWriteItems,
}

impl Method {
    /// Returns the method with this number, and how many arguments it has.
    pub(crate) fn of(number: i64) -> Option<(Method, usize)> {
        Some(match number {
            1_489_122_155 => (Method::AuthorizeConnection, 5),
            455_855_874 => (Method::Endpoints, 0),
            -742_646_399 => (Method::DefineKeySchema, 1),
            -1_230_579_644 => (Method::DefineAttributeListId, 1),
            670_678_385 => (Method::DefineAttributeList, 1),
            GET_ITEM => (Method::GetItem, 3),
            -2_106_490_455 => (Method::PutItem, 4),
            1_425_579_023 => (Method::UpdateItem, 3),
            1_013_539_361 => (Method::DeleteItem, 3),
            -931_250_863 => (Method::Query, 3),
            -1_875_390_620 => (Method::Scan, 2),
            -697_851_100 => (Method::BatchGetItem, 2),
            116_217_951 => (Method::BatchWriteItem, 2),
            1_866_287_579 => (Method::TransactGetItems, 4),
            -1_160_037_738 => (Method::TransactWriteItems, 9),
            _ => return None,
        })
    }
}

//! The files of backups from before the format `SPLITS`. Each is compressed, and has one item per line in DynamoDB's JSON.

use super::files::{DumpFile, FILE_BYTES, write_all};
use super::loader::{TableLoader, with_cause};
use super::record::STORE_TIMEOUT;
use breakwater_aws::{Call, Identity, Principal, RequestId};
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::operations::read::scan_page;
use breakwater_dynamodb::rpc::{ScanRead, Select, StartKey, WriteAction};
use breakwater_dynamodb::tables::TableRecord;
use breakwater_items::json::{WireItem, WireItemRef};
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_types::Scope;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use tokio::time::Instant;

const PAGE_BYTES: u32 = 1 << 20;
/// The number of items that are decoded before they are written.
const LINES_MAX: usize = 256;

/// Creates a call for work that a control node does on its own behalf.
fn internal_call(ctx: &Context, scope: &Scope) -> Call {
    let principal = Principal {
        access_key_id: String::new(),
        account: scope.account.clone(),
        arn: "dynamodb.amazonaws.com".to_owned(),
        identity: Identity::Anonymous,
        session: None,
    };
    Call {
        request_id: RequestId::random(),
        scope: Arc::new(scope.clone()),
        principal: Arc::new(principal),
        deadline: Instant::now() + STORE_TIMEOUT,
        source: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
        secure: true,
        user_agent: None,
        provenance: Default::default(),
        received_unix_ms: ctx.settings.clock.unix_ms(),
        clock: ctx.settings.clock.clone(),
        span: tracing::Span::current(),
        audit: None,
        content: None,
    }
}

/// Scans the items of the next file.
pub async fn scan(ctx: &Context, table: &TableRecord, start: Option<&[u8]>) -> Result<DumpFile, String> {
    let mut start: Option<StartKey> = start.map(from_stored).transpose()?;
    let (mut file, mut encoder) = (DumpFile::default(), GzEncoder::new(Vec::new(), Compression::fast()));
    loop {
        let scan = ScanRead {
            index: None,
            filter: None,
            projection: None,
            select: Select::All,
            limit: None,
            bytes_max: PAGE_BYTES,
            exclusive_start: start,
            hash_range: (0, u128::MAX),
            consistent: true,
        };
        let page = scan_page(ctx, &internal_call(ctx, &table.scope), table, scan).await.map_err(|e| with_cause(&e))?;
        for item in &page.items {
            let mut line = serde_json::to_vec(&WireItemRef(item)).map_err(|e| e.to_string())?;
            line.push(b'\n');
            encoder.write_all(&line).map_err(|e| e.to_string())?;
        }
        file.items += u64::from(page.count);
        file.bytes += page.examined_bytes;
        start = page.last_evaluated;
        if start.is_none() || file.bytes >= FILE_BYTES {
            file.next = start.as_ref().map(to_stored).transpose()?;
            file.contents = encoder.finish().map_err(|e| e.to_string())?;
            return Ok(file);
        }
    }
}

/// Writes the items of a file into a table.
pub async fn load(loader: &mut TableLoader<'_>, contents: &[u8]) -> Result<(), String> {
    let put = |line: std::io::Result<String>| -> Result<WriteAction, String> {
        let item: WireItem = serde_json::from_str(&line.map_err(|e| e.to_string())?).map_err(|e| e.to_string())?;
        Ok(WriteAction::Put { item: item.into_item().map_err(|e| e.to_string())? })
    };
    let mut lines = BufReader::new(GzDecoder::new(contents)).lines();
    loop {
        let writes: Vec<WriteAction> = lines.by_ref().take(LINES_MAX).map(put).collect::<Result<_, _>>()?;
        if writes.is_empty() {
            return Ok(());
        }
        write_all(loader, writes).await?;
    }
}

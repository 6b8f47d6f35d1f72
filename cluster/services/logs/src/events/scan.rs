//! Merges the blocks and segments of a log group into one sequence of events. Each is opened only when the merge reaches it.

use super::spans::{self, Span};
use crate::context::{Context, EVALUATOR};
use crate::errors::limit_exceeded;
use crate::record::{LogGroup, blob_name};
use breakwater_aws::AwsError;
use breakwater_logs_store::{Block, Segment, View};
use breakwater_meta::records::from_stored;
use breakwater_resources::evaluate;
use bytes::Bytes;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use tokio::time::Instant;

/// The memory of the blocks that are open at once, because their times overlap.
const OPEN_BYTES_MAX: usize = 256 << 20;
/// Above this, a segment's blocks that are more than [`LOOKAHEAD_MS`] away are dropped, and read again when they are due.
const LOOKAHEAD_BYTES_MAX: usize = 64 << 20;
const LOOKAHEAD_MS: i64 = 60_000;
/// What opening a block costs, and what an open event takes, besides their contents.
const BLOCK_COST_BYTES: usize = 2_048;
const EVENT_COST_BYTES: usize = 64;

/// An event's place in its log group. Events with the same timestamp are in the order of their arrival.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub timestamp: i64,
    pub arrival: u64,
    /// Within its block.
    pub index: u32,
}

impl Position {
    /// Before all events with this timestamp.
    pub fn at(timestamp: i64) -> Position {
        Position { timestamp, arrival: 0, index: 0 }
    }

    pub fn next(self) -> Position {
        Position { index: self.index.saturating_add(1), ..self }
    }

    /// Takes what [`Position`]'s `Display` returns.
    pub fn parse(text: &str) -> Option<Position> {
        let timestamp = text.get(..20)?.parse().ok()?;
        Some(Position { timestamp, arrival: text.get(20..40)?.parse().ok()?, index: text.get(40..)?.parse().ok()? })
    }
}

impl std::fmt::Display for Position {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:020}{:020}{:016}", self.timestamp, self.arrival, self.index)
    }
}

pub struct Event {
    pub position: Position,
    pub ingested_ms: i64,
    pub stream: Arc<str>,
    pub message: String,
}

pub struct Selection<'s> {
    /// The events are `from..until`.
    pub from: Position,
    pub until: Position,
    pub is_backward: bool,
    pub has_stream: &'s (dyn Fn(&str) -> bool + Sync),
}

enum Source {
    /// With the time of the blocks that remain to be read.
    Segment(Segment, Span),
    /// With its stream's name, and its data if it is part of a segment.
    Block(Block, Arc<str>, Option<Bytes>),
    Events(VecDeque<Event>),
}

pub struct Scan<'s> {
    ctx: &'s Context,
    group: &'s LogGroup,
    view: View,
    selection: Selection<'s>,
    /// Each under a position that none of its events comes before, in the scan's direction.
    sources: BTreeMap<Position, Source>,
    open_bytes: usize,
    /// The work so far.
    pub scanned_bytes: usize,
    /// The part of it that only reopened what the previous page had open.
    reopened_bytes: usize,
}

impl<'s> Scan<'s> {
    /// It has every event that was acknowledged before the call and hasn't expired.
    pub async fn open(
        ctx: &'s Context,
        group: &'s LogGroup,
        mut selection: Selection<'s>,
        deadline: Instant,
    ) -> Result<Scan<'s>, AwsError> {
        selection.from = selection.from.max(Position::at(group.retained_from_ms(ctx.clock.unix_ms())));
        let view = ctx.view(group.id, deadline).await?;
        let (segments, blocks, view) =
            evaluate(&EVALUATOR, &group.scope, move |_| (view.segments(), view.blocks(0, u64::MAX), view)).await?;
        let mut scan = Scan {
            ctx,
            group,
            view,
            selection,
            sources: BTreeMap::new(),
            open_bytes: 0,
            scanned_bytes: 0,
            reopened_bytes: 0,
        };
        for segment in segments.map_err(AwsError::internal)? {
            scan.add_segment(segment, ctx.segment_spans.get(&segment));
        }
        blocks.map_err(AwsError::internal)?.into_iter().for_each(|block| scan.add_block(block, None));
        Ok(scan)
    }

    /// Takes the bounds of a source's timestamps and arrivals. None if it has no selected event.
    fn key_of(&self, first: (i64, u64), last: (i64, u64)) -> Option<Position> {
        let first = Position { timestamp: first.0, arrival: first.1, index: 0 };
        let last = Position { timestamp: last.0, arrival: last.1, index: u32::MAX };
        let overlaps = first < self.selection.until && last >= self.selection.from;
        overlaps.then_some(if self.selection.is_backward { last } else { first })
    }

    /// Takes the spans that remain to be read, in order.
    fn add_segment(&mut self, segment: Segment, mut spans: Vec<Span>) {
        let key_of = |span: &Span| self.key_of((span.first_ms, segment.from), (span.last_ms, segment.until - 1));
        spans.retain(|span| key_of(span).is_some());
        let Some((first, last)) = spans.first().zip(spans.last()) else { return };
        let remaining = Span { first_ms: first.first_ms, last_ms: last.last_ms };
        if let Some(key) = key_of(&remaining) {
            self.sources.insert(key, Source::Segment(segment, remaining));
        }
    }

    /// Whether the scan soon reaches a span of the segment that it is opening.
    fn is_near(&self, span: &Span, remaining: Span) -> bool {
        let Selection { from, until, is_backward, .. } = self.selection;
        match is_backward {
            true => span.last_ms >= remaining.last_ms.min(until.timestamp).saturating_sub(LOOKAHEAD_MS),
            false => span.first_ms <= remaining.first_ms.max(from.timestamp).saturating_add(LOOKAHEAD_MS),
        }
    }

    fn add_block(&mut self, block: Block, data: Option<Bytes>) {
        if let Some(key) = self.key_of((block.first_ms, block.arrival), (block.last_ms, block.arrival))
            && let Some(stream) = self.ctx.machine().stream_name(self.group.id, block.stream)
            && (self.selection.has_stream)(&stream)
        {
            self.open_bytes += data.as_ref().map_or(0, Bytes::len);
            self.sources.insert(key, Source::Block(block, stream, data));
        }
    }

    fn add_events(&mut self, events: VecDeque<Event>) {
        if let Some(next) = if self.selection.is_backward { events.back() } else { events.front() } {
            self.sources.insert(next.position, Source::Events(events));
        }
    }

    async fn open_segment(&mut self, segment: &Segment, remaining: Span, deadline: Instant) -> Result<(), AwsError> {
        let name = blob_name(&self.group.scope.account, segment);
        let blob = self.ctx.blobs.get(&name, deadline).await.map_err(AwsError::unavailable)?;
        // It has just expired, which a retry sees.
        let (_, blob) = blob.ok_or_else(|| AwsError::unavailable(format_args!("the blob {name} is missing")))?;
        self.scanned_bytes += blob.len() + BLOCK_COST_BYTES;
        let blocks = from_stored::<Vec<(Block, Bytes)>>(&blob).map_err(AwsError::internal)?;
        let of_blocks = blocks.iter().map(|(block, _)| Span { first_ms: block.first_ms, last_ms: block.last_ms });
        let all = spans::merge(of_blocks.collect());
        self.ctx.segment_spans.insert(segment, all.clone());
        let (due, later): (Vec<Span>, Vec<Span>) = all
            .into_iter()
            .filter(|span| remaining.contains(span.first_ms))
            .partition(|span| self.open_bytes <= LOOKAHEAD_BYTES_MAX || self.is_near(span, remaining));
        for (block, data) in blocks {
            if due.iter().any(|span| span.contains(block.first_ms)) {
                self.add_block(block, Some(data));
            }
        }
        self.add_segment(*segment, later);
        Ok(())
    }

    async fn open_block(
        &mut self,
        block: &Block,
        stream: Arc<str>,
        data: Option<Bytes>,
        deadline: Instant,
    ) -> Result<(), AwsError> {
        self.open_bytes -= data.as_ref().map_or(0, Bytes::len);
        let data = data.map_or_else(|| self.view.data(block), Ok).map_err(AwsError::internal)?;
        let mut events = VecDeque::new();
        self.scanned_bytes += BLOCK_COST_BYTES;
        for (index, (timestamp, message)) in (0..).zip(self.ctx.decode_block(self.group, &data, deadline).await?) {
            let position = Position { timestamp, arrival: block.arrival, index };
            self.scanned_bytes += message.len() + EVENT_COST_BYTES;
            if (self.selection.from..self.selection.until).contains(&position) {
                self.open_bytes += message.len() + EVENT_COST_BYTES;
                events.push_back(Event { position, ingested_ms: block.ingested_ms, stream: stream.clone(), message });
            }
        }
        self.add_events(events);
        Ok(())
    }

    /// Returns the bound with which another scan continues this one; None at the end.
    pub fn remainder(&self) -> Option<Position> {
        match self.selection.is_backward {
            true => self.sources.last_key_value().map(|(key, _)| key.next().min(self.selection.until)),
            false => self.sources.first_key_value().map(|(key, _)| self.selection.from.max(*key)),
        }
    }

    /// Returns None at the end. It also does once it has scanned `bytes_max` beyond the sources that overlap its start.
    pub async fn next(&mut self, bytes_max: usize, deadline: Instant) -> Result<Option<Event>, AwsError> {
        let Selection { from, until, is_backward, .. } = self.selection;
        loop {
            if self.remainder() == Some(if is_backward { until } else { from }) {
                self.reopened_bytes = self.scanned_bytes;
            } else if self.scanned_bytes - self.reopened_bytes >= bytes_max {
                return Ok(None);
            }
            if self.open_bytes > OPEN_BYTES_MAX {
                return Err(limit_exceeded(
                    "Too many batches of events overlap in time. Read fewer log streams at once.",
                ));
            }
            let next = if is_backward { self.sources.pop_last() } else { self.sources.pop_first() };
            match next.map(|(_, source)| source) {
                None => return Ok(None),
                Some(Source::Segment(segment, remaining)) => self.open_segment(&segment, remaining, deadline).await?,
                Some(Source::Block(block, stream, data)) => self.open_block(&block, stream, data, deadline).await?,
                Some(Source::Events(mut events)) => {
                    let event = if is_backward { events.pop_back() } else { events.pop_front() };
                    self.open_bytes -= event.as_ref().map_or(0, |event| event.message.len() + EVENT_COST_BYTES);
                    self.add_events(events);
                    return Ok(event);
                }
            }
        }
    }

    /// Returns about a megabyte of events, for an evaluation. It is empty when [`Scan::next`] returns None.
    pub async fn next_batch(&mut self, bytes_max: usize, deadline: Instant) -> Result<Vec<Event>, AwsError> {
        let mut events = Vec::new();
        let mut bytes = 0;
        while bytes < super::BATCH_BYTES_MAX
            && let Some(event) = self.next(bytes_max, deadline).await?
        {
            bytes += event.message.len() + EVENT_COST_BYTES;
            events.push(event);
        }
        Ok(events)
    }
}

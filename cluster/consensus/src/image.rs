//! Copies of replicas for backups, and the change of members after a lost majority.
//!
//! An image is a replica's state and the entries of its log that follow. Of the images of a majority, the one with the
//! greatest [`Image::last_entry`] has every acknowledged command, as the winner of an election would.
//!
//! Backups store an image as fields of `length (4) | bytes`: the applied record, the entries, an empty field, and then keys
//! and values in turn.

use crate::keys::KeyPrefix;
use crate::log::{GroupLog, decode_entry, encode_entry, io_error};
use crate::machine::{AppliedRecord, decode_applied, decode_generation, encode_applied};
use crate::types::{Command, Entry, LeaderId, LogId, Member, Vote};
use crate::{Groups, keys};
use breakwater_storage::{Batch, Direction, SnapshotView};
use breakwater_types::{GroupId, NodeName, RaftNodeId};
use bytes::Bytes;
use openraft::Membership;
use openraft::entry::EntryPayload;
use openraft::storage::{RaftLogReader, RaftLogStorage};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead, Write};
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::OwnedRwLockWriteGuard;

const FIELD_BYTES_MAX: usize = 16 << 20;
const BATCH_BYTES: usize = 1 << 20;
/// The lost members may have held elections without the survivor, and routers prefer the leader with the highest term.
const SKIPPED_TERMS: u64 = 1_000;

fn write_field(output: &mut dyn Write, field: &[u8]) -> io::Result<()> {
    output.write_all(&u32::try_from(field.len()).map_err(io::Error::other)?.to_be_bytes())?;
    output.write_all(field)
}

fn read_field(input: &mut dyn BufRead) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    input.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length) as usize;
    if length > FIELD_BYTES_MAX {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "a field of the replica's image is too long"));
    }
    let mut field = vec![0; length];
    input.read_exact(&mut field).map(|()| field)
}

fn next_index(id: Option<LogId>) -> u64 {
    id.map_or(0, |id| id.index + 1)
}

pub struct Image {
    pub group: GroupId,
    pub member: RaftNodeId,
    pub view: Arc<dyn SnapshotView>,
    pub prefix: KeyPrefix,
    applied: AppliedRecord,
    unapplied: Vec<Entry>,
}

impl Image {
    fn last_id(&self) -> Option<LogId> {
        self.unapplied.last().map(|entry| entry.log_id).or(self.applied.log_id)
    }

    /// Its term, leader and index, which compare as in an election.
    pub fn last_entry(&self) -> (u64, u64, u64) {
        self.last_id().map_or((0, 0, 0), |id| (id.leader_id.term, id.leader_id.node_id, id.index))
    }

    /// For a caller that needs [`Image::view`] to show all of the image.
    pub fn discard_unapplied(&mut self) {
        self.unapplied.clear();
    }

    /// There are two sets during a change of members, and a quorum needs a majority of each.
    pub fn voters(&self) -> Vec<BTreeMap<RaftNodeId, NodeName>> {
        let newest = self.unapplied.iter().rev().find_map(|entry| match &entry.payload {
            EntryPayload::Membership(membership) => Some(membership),
            EntryPayload::Blank | EntryPayload::Normal(_) => None,
        });
        let membership = newest.unwrap_or(self.applied.membership.membership());
        let named = |id: &u64| Some((*id, membership.get_node(id)?.name.clone()));
        membership.get_joint_config().iter().map(|voters| voters.iter().filter_map(named).collect()).collect()
    }

    pub fn write(&self, output: &mut dyn Write) -> io::Result<()> {
        write_field(output, &encode_applied(&self.applied)?)?;
        self.unapplied.iter().try_for_each(|entry| write_field(output, &encode_entry(entry)?))?;
        write_field(output, &[])?;
        for entry in self.view.scan(self.prefix.range(), Direction::Forward).map_err(io_error)? {
            let (key, value) = entry.map_err(io_error)?;
            write_field(output, &key[self.prefix.as_bytes().len()..])?;
            write_field(output, &value)?;
        }
        Ok(())
    }
}

/// Except for the first, these block, and need a runtime's context.
impl Groups {
    /// No replica applies a command until the result is dropped. Groups affect each other only through applied commands, so
    /// images that are taken while all nodes pause are consistent with each other.
    pub async fn pause(&self) -> OwnedRwLockWriteGuard<()> {
        self.applying.clone().write_owned().await
    }

    /// The images of all stored replicas, whether they run or not.
    pub fn images(&self) -> io::Result<Vec<Image>> {
        let view: Arc<dyn SnapshotView> = self.store().snapshot().map_err(io_error)?.into();
        let stored = self.stored().map_err(io_error)?.into_iter();
        let groups = stored.filter(|id| ![GroupId::SPOOL, GroupId::DATA_SPOOL].contains(id));
        groups.filter_map(|id| self.image(id, &view).transpose()).collect()
    }

    fn image(&self, group: GroupId, view: &Arc<dyn SnapshotView>) -> io::Result<Option<Image>> {
        let Some(member) = self.stored_member(group).map_err(io_error)? else { return Ok(None) };
        let prefix = KeyPrefix::new(group, decode_generation(view.get(&keys::pointer(group)).map_err(io_error)?)?);
        let applied = view.get(&prefix.applied()).map_err(io_error)?;
        let applied = applied.map(|bytes| decode_applied(&bytes)).transpose()?.unwrap_or_default();
        let mut log = GroupLog::new(group, self.log.clone());
        let mut unapplied = Handle::current().block_on(log.try_get_log_entries(next_index(applied.log_id)..))?;
        // Entries that conflict with a snapshot remain for a moment after it is installed.
        if unapplied.first().is_some_and(|entry| Some(entry.log_id) < applied.log_id) {
            unapplied.clear();
        }
        let image = Image { group, member, view: view.clone(), prefix, applied, unapplied };
        Ok(image.last_id().is_some().then_some(image))
    }

    /// Durably replaces a stopped replica with what [`Image::write`] has written. No replica of the group may have another
    /// history.
    pub fn import(&self, group: GroupId, member: RaftNodeId, input: &mut dyn BufRead) -> io::Result<()> {
        let runtime = Handle::current();
        runtime.block_on(self.remove(group)).map_err(io::Error::other)?;
        runtime.block_on(self.claim(group, member))?;
        let record = read_field(input)?;
        let applied = decode_applied(&record)?.log_id;
        let mut unapplied = Vec::new();
        for index in next_index(applied).. {
            match read_field(input)? {
                field if field.is_empty() => break,
                field => unapplied.push(decode_entry(index, &field.into())?),
            }
        }
        let prefix = KeyPrefix::new(group, 0);
        let mut batch = Batch::default();
        while !input.fill_buf()?.is_empty() {
            batch.put(prefix.key(&read_field(input)?), read_field(input)?);
            if batch.bytes() >= BATCH_BYTES {
                self.store().write(&std::mem::take(&mut batch)).map_err(io_error)?;
            }
        }
        batch.put(prefix.applied(), record);
        self.store().write(&batch).and_then(|()| self.store().sync()).map_err(io_error)?;
        let term = unapplied.last().map(|entry| entry.log_id).or(applied).map_or(0, |id| id.leader_id.term);
        let mut log = GroupLog::new(group, self.log.clone());
        runtime.block_on(async {
            if let Some(applied) = applied {
                log.purge(applied).await?;
            }
            log.append_synced(&unapplied).await?;
            log.save_vote(&Vote::new(term + 1, member)).await
        })
    }

    /// Makes a stopped replica the only voter of its group. At its start it commits its log, and then `commands`. Whatever
    /// only the other members had is lost, and they must never take part again.
    pub fn force_sole_voter(&self, image: &Image, commands: Vec<Bytes>) -> io::Result<()> {
        let nodes = BTreeMap::from([(image.member, Member { name: self.transport.name().clone() })]);
        let membership = Membership::new(vec![BTreeSet::from([image.member])], nodes).map_err(io::Error::other)?;
        let commands =
            commands.into_iter().map(|data| EntryPayload::Normal(Command { traceparent: String::new(), data }));
        // The membership is last, so that it shows that the change is complete.
        let payloads = commands.chain([EntryPayload::Membership(membership)]);
        let mut log = GroupLog::new(image.group, self.log.clone());
        Handle::current().block_on(async {
            let voted = log.read_vote().await?.map_or(0, |vote| vote.leader_id.term);
            let leader_id = LeaderId { term: voted.max(image.last_entry().0) + SKIPPED_TERMS, node_id: image.member };
            log.save_vote(&Vote::new(leader_id.term, image.member)).await?;
            if let Some(applied) = image.applied.log_id
                && log.get_log_state().await?.last_log_id < Some(applied)
            {
                log.truncate_after(Some(applied)).await?;
                log.purge(applied).await?;
            }
            let numbered = (next_index(image.last_id())..).zip(payloads);
            let entries = numbered.map(|(index, payload)| Entry { log_id: LogId { leader_id, index }, payload });
            log.append_synced(&Vec::from_iter(entries)).await
        })
    }
}

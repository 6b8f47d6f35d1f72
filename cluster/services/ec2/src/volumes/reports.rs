//! Serves the requests of hosts about their volumes.

use super::attachments::complete_detachment;
use super::{deletion, encryption, modifications, root_replacement, truncated};
use crate::context::Context;
use crate::errors::invalid_value;
use crate::handler::{Caller, failure, respond};
use crate::store::Store;
use breakwater_aws::AwsError;
use breakwater_compute_contract::volumes::{AttachmentState, Volume, VolumeEvent, VolumeRequest, VolumeState};
use breakwater_compute_contract::{Failure, Response};
use std::sync::Arc;

pub async fn on_request(ctx: &Arc<Context>, caller: &Caller, request: VolumeRequest) -> Response {
    match request {
        VolumeRequest::Report { account, id, event } => {
            let applied = ctx.transact(&account, caller.deadline, |store| match store.find(&id)? {
                Some(volume) => apply(store, on_host(volume, caller)?, &event),
                None => Ok(()),
            });
            respond(&applied.await.map_err(failure)?)
        }
        VolumeRequest::DataKey { account, id } => {
            let store = ctx.read(&account, caller.deadline).await.map_err(failure)?;
            let volume = store.get(&id).and_then(|volume| on_host(volume, caller)).map_err(failure)?;
            let encryption = volume.encryption.ok_or_else(|| Failure::permanent("the volume isn't encrypted"))?;
            respond(&encryption::data_key(ctx, &account, &encryption, caller.deadline).await.map_err(failure)?)
        }
    }
}

fn on_host(volume: Volume, caller: &Caller) -> Result<Volume, AwsError> {
    match volume.host == caller.host {
        true => Ok(volume),
        false => Err(invalid_value("the volume isn't on the caller's host".to_owned())),
    }
}

/// A report that doesn't fit the record's state is late or repeated, and is ignored.
fn apply(store: &mut Store<'_>, mut volume: Volume, event: &VolumeEvent) -> Result<(), AwsError> {
    let attachment_state = |id: &String| volume.attachment.as_ref().filter(|one| one.id == *id).map(|one| one.state);
    match (event, &volume.state) {
        (VolumeEvent::Ready { size_gib }, VolumeState::Creating) => {
            (volume.state, volume.actual_gib) = (VolumeState::Ready, *size_gib);
            volume.moving_from = None;
            store.put(&volume)?;
            root_replacement::on_created(store, volume)
        }
        (VolumeEvent::Ready { size_gib }, VolumeState::Ready) if *size_gib > volume.actual_gib => {
            volume.actual_gib = *size_gib;
            store.put(&volume)?;
            if *size_gib < volume.size_gib { Ok(()) } else { modifications::finish(store, volume, None) }
        }
        (VolumeEvent::Failed(reason), VolumeState::Ready) if volume.size_gib > volume.actual_gib => {
            modifications::finish(store, volume, Some(truncated(reason)))
        }
        (VolumeEvent::Failed(reason), VolumeState::Creating | VolumeState::Ready) => {
            volume.state = VolumeState::Failed(truncated(reason));
            // A move fails only if its source has lost the image.
            volume.moving_from = None;
            store.put(&volume)?;
            root_replacement::on_created(store, volume)
        }
        (VolumeEvent::Attached { attachment_id }, _)
            if attachment_state(attachment_id) == Some(AttachmentState::Attaching) =>
        {
            volume.attachment.iter_mut().for_each(|attachment| attachment.state = AttachmentState::Attached);
            store.put(&volume)
        }
        (VolumeEvent::Detached { attachment_id }, _) if attachment_state(attachment_id).is_some() => {
            complete_detachment(store, volume)
        }
        (VolumeEvent::Deleted, VolumeState::Deleting) => {
            deletion::remove_records(store, &volume.id);
            Ok(())
        }
        _ => Ok(()),
    }
}

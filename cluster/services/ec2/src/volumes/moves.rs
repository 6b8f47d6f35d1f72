//! Moves a volume that isn't in use to another host of its zone. That host copies the image, and reports it as ready.

use super::attachments::complete_detachment;
use super::{attached_to, check_usable, incorrect_state, root_replacement};
use crate::snapshots;
use crate::store::Store;
use breakwater_aws::AwsError;
use breakwater_compute_contract::instances::{Instance, InstanceState};
use breakwater_compute_contract::volumes::{Volume, VolumeState};
use breakwater_types::NodeName;

pub fn check_movable(store: &Store<'_>, volume: &Volume) -> Result<(), AwsError> {
    check_usable(store, volume)?;
    // The current host carries these out.
    let is_busy = snapshots::pending_of(store, &volume.id)? > 0
        || volume.size_gib > volume.actual_gib
        || root_replacement::is_reserved(store, &volume.id)?;
    if is_busy {
        let id = &volume.id;
        return Err(incorrect_state(format!(
            "Volume '{id}' can move to another host only after its snapshot or modification."
        )));
    }
    Ok(())
}

pub fn move_to(store: &mut Store<'_>, volume: &mut Volume, host: &NodeName) -> Result<(), AwsError> {
    if volume.host == *host {
        return Ok(());
    }
    check_movable(store, volume)?;
    volume.moving_from = Some(std::mem::replace(&mut volume.host, host.clone()));
    volume.state = VolumeState::Creating;
    store.put(volume)
}

/// Gives a moving volume back to its previous host, which still has the image.
pub(super) fn revert(volume: &mut Volume) {
    if let Some(source) = volume.moving_from.take_if(|_| volume.state == VolumeState::Creating) {
        (volume.host, volume.state) = (source, VolumeState::Ready);
    }
}

/// Ends a move that can't finish. An instance that isn't running follows the volume back, and any other doesn't get it.
pub fn cancel_move(store: &mut Store<'_>, id: &str) -> Result<(), AwsError> {
    let Some(volume) = store.find::<Volume>(id)?.filter(|it| it.state == VolumeState::Creating) else { return Ok(()) };
    let Some(source) = volume.moving_from.clone() else { return Ok(()) };
    let instance = volume.attachment.as_ref().map(|it| store.get::<Instance>(&it.instance_id)).transpose()?;
    let Some(instance) = instance.filter(|it| matches!(it.state, InstanceState::Pending | InstanceState::Stopped))
    else {
        return complete_detachment(store, volume);
    };
    for mut volume in attached_to(store, &instance.id)? {
        revert(&mut volume);
        move_to(store, &mut volume, &source)?;
        store.put(&volume)?;
    }
    store.put(&Instance { host: source, generation: instance.generation + 1, ..instance })
}

//! Virtual MFA devices: their TOTP seeds, which only control nodes read, and the verification of codes.

mod create_virtual_mfa_device;
mod deactivate_mfa_device;
mod delete_virtual_mfa_device;
mod device;
mod enable_mfa_device;
mod enabled;
mod get_mfa_device;
mod list_mfa_devices;
mod list_virtual_mfa_devices;
mod qr_code;
mod resync_mfa_device;
mod seed;
mod totp;
mod verify;

pub use create_virtual_mfa_device::CreateVirtualMfaDevice;
pub use deactivate_mfa_device::DeactivateMfaDevice;
pub use delete_virtual_mfa_device::DeleteVirtualMfaDevice;
pub use device::{device, serial};
pub use enable_mfa_device::EnableMfaDevice;
pub use enabled::enabled;
pub use get_mfa_device::GetMfaDevice;
pub use list_mfa_devices::ListMfaDevices;
pub use list_virtual_mfa_devices::ListVirtualMfaDevices;
pub use qr_code::{address, qr_png};
pub use resync_mfa_device::ResyncMfaDevice;
pub use verify::{validate_code, verify};

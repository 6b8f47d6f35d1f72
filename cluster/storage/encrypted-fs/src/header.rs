//! Where a file's [`Header`] is stored. Without it, all of the file's contents are lost.
//!
//! It is at the start of the file. [`Layout::Redundant`] adds two copies, which earlier builds ignore:
//! - One is in the last disk sector of the header's page. It stays with every copy of the file.
//! - One is an extended attribute. It survives the loss of that page, and the journal makes it durable no later than
//!   the file's contents. Without extended attributes, the header is synced before any contents are written.
//!
//! So with that layout, ciphertext without a header is damage, and never the result of a power loss.

use crate::cipher::{Header, MasterKey, SECTOR_BYTES};
use rustix::fs::{XattrFlags, fgetxattr, fsetxattr};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

const COPY_OFFSET: u64 = SECTOR_BYTES as u64 - 512;
const ATTRIBUTE: &str = "user.bw";
const MISSING: Header = [0; _];

/// How a mount writes headers. It reads both layouts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// One header, as before format 9.
    Single,
    /// A header and its copies. A file gets the copies that it lacks when it is opened.
    Redundant,
}

/// What a file has in each of the locations of its header.
pub struct StoredHeaders {
    first: Header,
    copy: Header,
    attribute: Header,
}

impl StoredHeaders {
    pub const NONE: StoredHeaders = StoredHeaders { first: MISSING, copy: MISSING, attribute: MISSING };

    pub fn read(file: &File) -> io::Result<StoredHeaders> {
        let mut stored = StoredHeaders::NONE;
        // A shorter file leaves zeros, and is then either empty or invalid.
        let _ = file.read_at(&mut stored.first, 0)?;
        let _ = file.read_at(&mut stored.copy, COPY_OFFSET)?;
        // The attribute is optional, because file systems and copies of the file may lack it.
        let _ = fgetxattr(file, ATTRIBUTE, &mut stored.attribute[..]);
        Ok(stored)
    }

    /// Returns the first intact header, or None if there is no trace of one.
    pub fn intact(&self, key: &MasterKey) -> io::Result<Option<Header>> {
        let mut first_error = None;
        for header in [self.first, self.copy, self.attribute].into_iter().filter(|header| *header != MISSING) {
            match key.check(&header) {
                Ok(()) => return Ok(Some(header)),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        first_error.map_or(Ok(None), Err)
    }

    pub fn starts_with(&self, header: &Header) -> bool {
        self.first == *header
    }

    /// Writes the header to each location of the layout that lacks it.
    pub fn complete(&self, file: &File, header: &Header, layout: Layout) -> io::Result<()> {
        if self.first != *header {
            file.write_all_at(header, 0)?;
        }
        if layout == Layout::Single {
            return Ok(());
        }
        if self.copy != *header {
            file.write_all_at(header, COPY_OFFSET)?;
        }
        let has_attribute =
            self.attribute == *header || fsetxattr(file, ATTRIBUTE, header, XattrFlags::empty()).is_ok();
        if has_attribute || self.copy == *header { Ok(()) } else { file.sync_data() }
    }
}

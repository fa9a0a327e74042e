//! Damages files as failing disks do: a flipped bit, missing bytes, a page of zeros, or an incomplete write.

use std::{
    fs::{self, File},
    io::Write,
    ops::Range,
    os::unix::fs::FileExt,
    path::Path,
};

use anyhow::Result;
use fastrand::Rng;

const PAGE: usize = 4096;

/// The kinds of damage. Files are changed in place, so processes that have a file open see the damage too.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileDamage {
    /// One bit is flipped.
    Flip,
    /// Some bytes are missing.
    Cut,
    /// A page reads as zeros.
    Zeros,
}

pub const FILE_DAMAGES: [FileDamage; 3] = [FileDamage::Flip, FileDamage::Cut, FileDamage::Zeros];

impl FileDamage {
    /// Damages the file at a random offset. `tenths` is the range of possible offsets, in tenths of the
    /// file's length. Returns whether the content has changed.
    pub fn apply(self, path: &Path, tenths: Range<usize>, rng: &mut Rng) -> Result<bool> {
        let before = fs::read(path)?;
        let (first, end) = (before.len() * tenths.start / 10, before.len() * tenths.end / 10);
        let at = rng.usize(first..end.max(first + 1));
        let after = self.damaged(&before, at);
        let file = File::options().write(true).open(path)?;
        file.write_all_at(&after, 0)?;
        file.set_len(after.len() as u64)?;
        file.sync_all()?;
        Ok(before != after)
    }

    fn damaged(self, bytes: &[u8], at: usize) -> Vec<u8> {
        let mut bytes = bytes.to_vec();
        match self {
            FileDamage::Flip => bytes.iter_mut().skip(at).take(1).for_each(|byte| *byte ^= 0x10),
            FileDamage::Cut => drop(bytes.drain(at..(at + 37).min(bytes.len()))),
            FileDamage::Zeros => {
                let page = at / PAGE * PAGE;
                bytes.iter_mut().skip(page).take(PAGE).for_each(|byte| *byte = 0);
            }
        }
        bytes
    }
}

/// Flips one random bit and writes no other byte, so a running node may append meanwhile. Returns the open
/// file and the offset.
pub fn flip_bit(path: &Path, rng: &mut Rng) -> Result<(File, u64)> {
    let file = File::options().read(true).write(true).open(path)?;
    let (at, mut byte) = (rng.u64(..file.metadata()?.len().max(1)), [0]);
    file.read_exact_at(&mut byte, at)?;
    file.write_all_at(&[byte[0] ^ (1 << rng.u8(..8))], at)?;
    Ok((file, at))
}

/// Appends the beginning of an incomplete record to a log file of RocksDB.
pub fn tear(path: &Path, rng: &mut Rng) -> Result<()> {
    let mut torn: Vec<u8> = (0..rng.usize(1..200)).map(|_| rng.u8(..)).collect();
    // Make the header announce a complete record that is longer than the remaining data.
    for (place, byte) in [(4, 0), (5, 2), (6, 1)] {
        if let Some(found) = torn.get_mut(place) {
            *found = byte;
        }
    }
    let mut file = File::options().append(true).open(path)?;
    file.write_all(&torn)?;
    Ok(file.sync_all()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_damage_changes_the_expected_bytes() {
        let whole: Vec<u8> = (0..10_000).map(|number| (number % 251 + 1) as u8).collect();
        let differ = |damaged: &[u8]| whole.iter().zip(damaged).filter(|(one, other)| one != other).count();
        assert_eq!(differ(&FileDamage::Flip.damaged(&whole, 5000)), 1);
        assert_eq!(differ(&FileDamage::Zeros.damaged(&whole, 5000)), PAGE);
        assert_eq!(FileDamage::Cut.damaged(&whole, 5000).len(), whole.len() - 37);
        assert_eq!(FileDamage::Cut.damaged(&whole, 5000)[5000..], whole[5037..]);
    }
}

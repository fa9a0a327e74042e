//! Extends and folds a chain of links. The worker keeps a note for each link that it has stored, and builds only on
//! links that the cluster lists too. A link whose answer was lost has no note, so the next link replaces it.

use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use orc_client::wire::ArtifactRef;
use sha2::{Digest, Sha256};

use super::archive::{read_number, read_section, write_section, write_whole};
use super::delta::{Encoded, Encoder};

pub(super) const LINKS_MAX: usize = 32;
/// A chain begins anew once it exceeds twice the size of its content by this much.
const WASTE_BYTES_MAX: u64 = 8 << 20;
const CHECKSUM_BYTES: usize = 32;

/// The links that stay before the next one.
pub(super) struct Chain {
    /// The folder of the notes. Each has the id of its link as its name.
    notes: PathBuf,
    links: Vec<Note>,
}

pub(super) struct Link {
    pub(super) encoded: Encoded,
    /// About the length that the link would have as the first of a chain.
    pub(super) content_bytes: u64,
    /// The entries of the folder, if the link's stream is a base.
    pub(super) base_list: Option<Vec<u8>>,
}

/// The file has a checksum, `content_bytes`, the link's index, and the list of a base.
struct Note {
    path: PathBuf,
    file_bytes: u64,
    content_bytes: u64,
    is_base: bool,
}

impl Chain {
    pub(super) fn open(notes: &Path, stored: &[ArtifactRef]) -> io::Result<Self> {
        fs::create_dir_all(notes)?;
        for entry in fs::read_dir(notes)?.collect::<io::Result<Vec<_>>>()? {
            if stored.iter().all(|file| entry.file_name() != file.id.as_str()) {
                fs::remove_file(entry.path())?;
            }
        }
        let mut links = Vec::from_iter(stored.iter().map_while(|file| Note::read(notes, file).ok()));
        links.truncate(kept_count(&links));
        Ok(Self { notes: notes.to_owned(), links })
    }

    /// Writes the notes of links that another worker has stored.
    pub(super) fn adopt(notes: &Path, stored: &[ArtifactRef], links: &[fs::File]) -> io::Result<()> {
        fs::create_dir_all(notes)?;
        let (chain, content_bytes) =
            (Self { notes: notes.to_owned(), links: Vec::new() }, stored.iter().map(|file| file.bytes).sum());
        for (file, link) in stored.iter().zip(links) {
            chain.append(
                &file.id,
                &Link { encoded: Encoder::repeat(notes, link)?, content_bytes, base_list: None },
            )?;
        }
        Ok(())
    }

    pub(super) fn next_position(&self) -> u8 {
        self.links.len() as u8
    }

    /// The position and the list of the latest base.
    pub(super) fn base(&self) -> io::Result<Option<(usize, Vec<u8>)>> {
        let Some(position) = self.links.iter().rposition(|link| link.is_base) else { return Ok(None) };
        let mut sections = self.links[position].sections()?;
        read_section(&mut sections)?;
        Ok(Some((position, read_section(&mut sections)?)))
    }

    pub(super) fn encoder(&self) -> io::Result<Encoder> {
        let index_at = |position: u8| read_section(&mut self.links[usize::from(position)].sections()?);
        Encoder::new(&self.notes, self.next_position(), index_at)
    }

    /// Notes that the cluster has stored the next link as `id`.
    pub(super) fn append(&self, id: &str, link: &Link) -> io::Result<()> {
        let mut note = link.content_bytes.to_be_bytes().to_vec();
        for section in std::iter::once(&link.encoded.index).chain(&link.base_list) {
            write_section(&mut note, section)?;
        }
        write_whole(&self.notes.join(id), &[&Sha256::digest(&note)[..], note.as_slice()].concat())
    }
}

impl Note {
    fn read(notes: &Path, file: &ArtifactRef) -> io::Result<Self> {
        let path = notes.join(&file.id);
        let content = fs::read(&path)?;
        let parts =
            content.split_at_checked(CHECKSUM_BYTES).filter(|(sum, rest)| Sha256::digest(rest)[..] == **sum);
        let (_, mut rest) = parts.ok_or(io::ErrorKind::InvalidData)?;
        let (content_bytes, index_bytes) = (read_number(&mut rest)?, read_number(&mut rest)?);
        Ok(Self { path, file_bytes: file.bytes, content_bytes, is_base: rest.len() as u64 > index_bytes })
    }

    fn sections(&self) -> io::Result<fs::File> {
        let mut file = fs::File::open(&self.path)?;
        file.read_exact(&mut [0; CHECKSUM_BYTES + size_of::<u64>()]).map(|()| file)
    }
}

/// A full chain keeps each link that is larger than all later ones together, so folding seldom sends a byte again.
fn kept_count(links: &[Note]) -> usize {
    let bytes = |links: &[Note]| links.iter().map(|link| link.file_bytes).sum::<u64>();
    let content_bytes = links.last().map_or(0, |last| last.content_bytes);
    if bytes(links).saturating_sub(WASTE_BYTES_MAX) / 2 > content_bytes {
        0
    } else if links.len() < LINKS_MAX {
        links.len()
    } else {
        (0..LINKS_MAX - 1).take_while(|&kept| links[kept].file_bytes > bytes(&links[kept + 1..])).count()
    }
}

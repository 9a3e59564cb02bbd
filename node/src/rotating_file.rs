//! Log files of a bounded size.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

/// The size above which the log file is rotated.
const FILE_BYTES_MAX: u64 = 10 << 20;
/// The number of rotated files to keep.
const FILES_KEPT: u32 = 9;

/// A log file that is rotated by size.
pub(crate) struct RotatingFile {
    path: PathBuf,
    file: File,
    bytes: u64,
}

impl RotatingFile {
    pub(crate) fn open(path: PathBuf) -> io::Result<Self> {
        let mut file = OpenOptions::new().create(true).read(true).append(true).open(&path)?;
        let (bytes, mut last) = (file.metadata()?.len(), *b"\n");
        // A crash may have left half a line. A full disk must not fail the start here.
        if bytes > 0 && file.read_exact_at(&mut last, bytes - 1).is_ok() && last != *b"\n" {
            drop(file.write_all(b"\n"));
        }
        Ok(Self { path, file, bytes })
    }

    fn rotate(&mut self) -> io::Result<()> {
        let rotated = |n: u32| self.path.with_extension(format!("log.{n}"));
        for n in (1..FILES_KEPT).rev() {
            match fs::rename(rotated(n), rotated(n + 1)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        fs::rename(&self.path, rotated(1))?;
        *self = Self::open(self.path.clone())?;
        Ok(())
    }
}

impl Write for RotatingFile {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        // Somebody may have removed or renamed the file, or its directory. A removed store is not
        // created again.
        if !self.path.exists() {
            match self.path.parent().map(fs::create_dir) {
                Some(Err(error)) if error.kind() != io::ErrorKind::AlreadyExists => {
                    return Err(error);
                }
                _ => *self = Self::open(self.path.clone())?,
            }
        }
        if self.bytes > FILE_BYTES_MAX {
            self.rotate()?;
        }
        let written = self.file.write(line)?;
        self.bytes += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removed_file_is_created_again() {
        let dir = tempfile::tempdir().unwrap();
        let mut file = RotatingFile::open(dir.path().join("crdb.log")).unwrap();
        fs::remove_file(&file.path).unwrap();
        file.write_all(b"x").unwrap();
        assert_eq!(fs::read(&file.path).unwrap(), b"x");
        fs::remove_dir_all(dir.path()).unwrap();
        file.write_all(b"y").unwrap();
        assert_eq!(fs::read(&file.path).unwrap(), b"y");
    }

    #[test]
    fn a_torn_line_does_not_spoil_the_next() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("crdb.log");
        for text in ["torn", "a\n", "b\n"] {
            RotatingFile::open(path.clone()).unwrap().write_all(text.as_bytes()).unwrap();
        }
        assert_eq!(fs::read(path).unwrap(), b"torn\na\nb\n");
    }

    #[test]
    fn a_large_file_is_rotated() {
        let dir = tempfile::tempdir().unwrap();
        let mut file = RotatingFile::open(dir.path().join("crdb.log")).unwrap();
        let line = vec![b'x'; 1 << 20];
        for _ in 0..25 {
            file.write_all(&line).unwrap();
        }
        let mut names: Vec<_> =
            fs::read_dir(dir.path()).unwrap().map(|e| e.unwrap().file_name()).collect();
        names.sort();
        assert_eq!(names, ["crdb.log", "crdb.log.1", "crdb.log.2"]);
    }
}

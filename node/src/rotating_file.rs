//! Log files of a bounded size.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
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
        let file = OpenOptions::new().create(true).append(true).open(&path)?;
        let bytes = file.metadata()?.len();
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
        // Somebody may have removed or renamed the file. If its directory is gone too, the old one
        // is all that is left.
        if !self.path.exists()
            && let Ok(new) = Self::open(self.path.clone())
        {
            *self = new;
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

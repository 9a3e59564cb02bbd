//! Tests of the file times after another checkout takes over the target directory.

use super::*;

const BUILT: Duration = Duration::from_secs(1_000);
const CLONED: Duration = Duration::from_secs(500);

fn put(root: &Path, name: &str, text: &str, time: Duration) {
    fs::create_dir_all(root).unwrap();
    fs::write(root.join(name), text).unwrap();
    set_modified(&root.join(name), Some(SystemTime::UNIX_EPOCH + time)).unwrap();
}

#[test]
fn only_files_that_were_built_with_the_same_content_count_as_fresh() {
    let dir = tempfile::tempdir().unwrap();
    let [target, first, second] = ["target", "first", "second"].map(|name| dir.path().join(name));
    let files = [
        ("same.rs", "a"),
        ("differs.rs", "a"),
        ("edited_during_run.rs", "a"),
        ("edited_after_run.rs", "a"),
        ("embeds_path.rs", EMBEDS_PATH[0]),
    ];
    for (name, text) in files {
        put(&first, name, text, BUILT);
        put(&second, name, text, CLONED);
    }
    put(&second, "differs.rs", "b", CLONED);
    Claim::acquire(&target, &first).unwrap().release().unwrap();
    for (name, text) in files {
        put(&first, name, text, BUILT);
    }
    let claim = Claim::acquire(&target, &first).unwrap();
    fs::remove_file(first.join("edited_during_run.rs")).unwrap();
    claim.release().unwrap();
    put(&first, "edited_after_run.rs", "b", BUILT * 2);

    Claim::acquire(&target, &second).unwrap();
    for (name, _) in files {
        let time = modified(&second.join(name)).unwrap();
        assert!(if name == "same.rs" { time == BUILT } else { time > BUILT * 2 }, "{name}");
    }
}

#[test]
fn an_interrupted_run_vouches_for_no_file() {
    let dir = tempfile::tempdir().unwrap();
    let [target, first, second] = ["target", "first", "second"].map(|name| dir.path().join(name));
    put(&first, "a.rs", "a", BUILT);
    put(&second, "a.rs", "a", CLONED);
    Claim::acquire(&target, &first).unwrap().release().unwrap();
    put(&first, "a.rs", "a", BUILT);
    drop(Claim::acquire(&target, &first).unwrap());

    Claim::acquire(&target, &second).unwrap();
    assert!(modified(&second.join("a.rs")).unwrap() > BUILT);
}

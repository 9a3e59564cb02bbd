//! Tests of where a script stops, and of what it skips.

use expect_test::expect;

use super::{check, execute, greeting, run};
use crate::run::ShellArgs;

fn without_errexit() -> ShellArgs {
    ShellArgs { set: vec!["errexit=false".to_owned()], ..ShellArgs::default() }
}

#[tokio::test]
async fn an_interrupt_cancels_the_statement() {
    let expected = expect![[r"
        --
        attempting to cancel the statement; press Ctrl-C again to stop waiting
        ERROR: canceled
        SQLSTATE: 57014
        HINT: -
        -- Interrupted
        -- saw [wait | cancel with key 7]
    "]];
    check(execute(&["wait", "create"]), "", &expected).await;
}

#[tokio::test]
async fn an_interrupt_stops_every_script_even_if_its_statement_succeeds() {
    for (args, first) in [
        (ShellArgs::default(), "outrun the cancel"),
        (without_errexit(), "outrun the cancel"),
        (without_errexit(), "wait"),
    ] {
        for script in [
            format!("{first};\ncreate;\n"),
            format!("{first};\n\\echo CREATE\n"),
            format!("\\| echo '{first}'\ncreate;\n"),
        ] {
            let text = run(args.clone(), &script, vec![greeting()]).await;
            let end = format!("-- Interrupted\n-- saw [{first} | cancel with key 7]\n");
            assert!(text.ends_with(&end) && !text.contains("CREATE"), "{script}: {text}");
        }
    }
}

#[tokio::test]
async fn a_script_does_not_reconnect_without_its_transaction_or_settings() {
    for first in ["BEGIN", "SET ROLE ann"] {
        let script = format!("{first};\nclose;\ncreate;\n");
        let text = run(without_errexit(), &script, vec![greeting()]).await;
        assert!(text.ends_with(&format!("-- Failure\n-- saw [{first} | close]\n")), "{text}");
        assert!(!text.contains("reconnecting"), "{text}");
    }
}

#[tokio::test]
async fn a_script_stops_if_the_query_for_the_time_loses_its_transaction() {
    let script = "\\set show_times=true\nBEGIN and close;\ncreate;\ncreate;\n";
    let text = run(without_errexit(), script, vec![greeting()]).await;
    assert!(text.ends_with("nothing was sent\n-- Failure\n-- saw [BEGIN and close]\n"), "{text}");
}

#[tokio::test]
async fn a_script_stops_if_it_cannot_change_its_connection() {
    let text = run(without_errexit(), "\\c shop - - none\ncreate;\n", vec![greeting()]).await;
    assert!(text.ends_with("-- Failure\n-- saw []\n"), "{text}");
}

#[tokio::test]
async fn quitting_runs_a_last_statement_without_its_semicolon() {
    let text = run(ShellArgs::default(), "create\n\\q\nfail;\n", vec![greeting()]).await;
    assert!(text.ends_with("-- Success\n-- saw [create]\n"), "{text}");
}

#[tokio::test]
async fn the_rows_of_a_skipped_copy_are_not_run() {
    let script = "fail; COPY t FROM STDIN;\ncreate;\n\\.\nno rows;\n";
    let text = run(without_errexit(), script, vec![greeting()]).await;
    assert!(text.ends_with("-- saw [fail | no rows]\n"), "{text}");
}

#[tokio::test]
async fn quitting_in_an_included_script_warns_of_what_is_lost() {
    for first in ["create", "BEGIN"] {
        let script = format!("{first};\n\\| printf '%s' '\\q'\nno rows;\n");
        let text = run(ShellArgs::default(), &script, vec![greeting()]).await;
        assert!(text.contains("warning: \\q in the command's output ends the shell"), "{text}");
        assert_eq!(text.contains("transaction is rolled back"), first == "BEGIN", "{text}");
        assert!(text.ends_with(&format!("-- Success\n-- saw [{first}]\n")), "{text}");
    }
}

#[tokio::test]
async fn rows_after_the_end_marker_on_standard_input_give_a_warning() {
    for (input, warns) in [("1\n\\.\n2\n", true), ("1\n\\.\n\n", false), ("1\n", false)] {
        let text = run(execute(&["\\copy t from pstdin"]), input, vec![greeting()]).await;
        assert_eq!(text.contains("is ignored"), warns, "{text}");
        assert!(text.contains("-- Success"), "{text}");
    }
    let text = run(execute(&["create"]), "for another program\n", vec![greeting()]).await;
    assert!(!text.contains("is ignored"), "{text}");
}

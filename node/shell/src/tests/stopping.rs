//! Tests of the events that stop a script whatever `errexit` says.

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

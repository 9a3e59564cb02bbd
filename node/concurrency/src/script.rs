//! The golden script runner that the tests of this crate share.

use std::error::Error;
use std::path::Path;

use crdb_keys::Span;
pub(crate) use goldenscript::ArgumentConsumer as Args;
use goldenscript::{Command, Context};

pub(crate) type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

/// The state under test, with the commands that a script can run on it.
pub(crate) trait Commands: Default {
    /// Runs the command `name` and writes its output to `out`. It must consume all of `args`.
    fn execute(&mut self, name: &str, args: &mut Args<'_>, out: &mut String) -> Result;
}

struct Runner<C>(C);

impl<C: Commands> goldenscript::Runner for Runner<C> {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Result<String> {
        let (mut args, mut out) = (command.consume_args(), String::new());
        self.0.execute(&command.name, &mut args, &mut out)?;
        args.reject_next()?;
        Ok(out)
    }
}

/// Runs the script at `path` on a fresh `C`.
pub(crate) fn run<C: Commands>(path: &Path) {
    goldenscript::run(&mut Runner(C::default()), path).expect("script failed");
}

/// Takes the next positional argument.
pub(crate) fn next<'a>(args: &mut Args<'a>) -> Result<&'a str> {
    Ok(args.next_pos().ok_or("an argument is missing")?)
}

/// Parses `KEY` or `START-END`.
pub(crate) fn span(text: &str) -> Span {
    match text.split_once('-') {
        Some((start, end)) => Span::new(start.to_owned(), end.to_owned()),
        None => Span::point(text.to_owned()),
    }
}

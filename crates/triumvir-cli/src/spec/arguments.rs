//! Parses `--at PARTICIPANT` and the options that belong to it. An option belongs to the
//! participant that precedes it on the command line.

use clap::error::ErrorKind;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, value_parser};
use triumvir_client::{Param, Sql, prepared, prepared_pieces, request, sql};

use super::{Part, Work, message, parse_operation};

/// The parts of the transaction, from all `--at`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Parts(pub(crate) Vec<Part>);

impl Args for Parts {
    fn augment_args(command: Command) -> Command {
        let at = Arg::new("at")
            .long("at")
            .value_names(["PARTICIPANT", "OPERATION"])
            .num_args(1..)
            .action(ArgAction::Append)
            .help("A participant, and the operations to run there. For more participants, repeat --at");
        let prepared = Arg::new("prepared")
            .long("prepared")
            .value_name("PIECES")
            .num_args(0..=1)
            .require_equals(true)
            .default_missing_value("")
            .action(ArgAction::Append)
            .requires("at")
            .help(
                "Commit the work that an application has prepared in the participant's database. If \
                 it has prepared several pieces, such as triumvir/NAME/TXN/a and triumvir/NAME/TXN/b, \
                 write --prepared=a,b",
            );
        let sql = Arg::new("sql")
            .long("sql")
            .value_name("STATEMENT")
            .action(ArgAction::Append)
            .requires("at")
            .allow_hyphen_values(true)
            .help(
                "Run an SQL statement in the participant's database. $1, $2, … are its parameters",
            );
        let param = Arg::new("param")
            .long("param")
            .value_name("VALUE")
            .action(ArgAction::Append)
            .requires("sql")
            .allow_hyphen_values(true)
            .help("The value of the next parameter of the preceding --sql, as text");
        let number = Arg::new("number")
            .long("number")
            .value_name("N")
            .action(ArgAction::Append)
            .requires("sql")
            .allow_hyphen_values(true)
            .value_parser(parse_number)
            .help("The same for a number, with which every database calculates exactly");
        let rows = Arg::new("expect-rows")
            .long("expect-rows")
            .value_name("N")
            .action(ArgAction::Append)
            .requires("sql")
            .value_parser(value_parser!(u64))
            .help("Abort unless the preceding --sql changes N rows");
        let request = Arg::new("request")
            .long("request")
            .value_name("JSON")
            .action(ArgAction::Append)
            .requires("at")
            .help("Send a request to the participant's service");
        let command = command.args([at, prepared, sql, param, number, rows, request]);
        message::augment(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

/// One option on the command line.
enum Word {
    At(Vec<String>),
    Prepared(String),
    Sql(String),
    Param(Param),
    Rows(u64),
    Publish(String),
    /// One of [`message::OPTIONS`], and its value.
    Field(&'static str, String),
    Request(String),
}

/// The participant of the last `--at`.
struct At {
    participant: String,
    /// Whether an operation or option follows it.
    used: bool,
}

/// Work that the next options can still change.
enum Open {
    Statement(Sql),
    /// The destination of a message, and its options.
    Message(String, Vec<(&'static str, String)>),
}

/// Joins the options to parts.
#[derive(Default)]
struct Reader {
    parts: Vec<Part>,
    at: Option<At>,
    open: Option<Open>,
}

impl FromArgMatches for Parts {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut reader = Reader::default();
        for word in in_order(matches) {
            reader.read(word)?;
        }
        reader.finish()?;
        reader.check_used()?;
        Ok(Self(Part::join(reader.parts)))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Reader {
    fn read(&mut self, word: Word) -> Result<(), clap::Error> {
        match word {
            Word::At(words) => {
                self.finish()?;
                self.check_used()?;
                self.read_operations(words)
            }
            Word::Prepared(pieces) => {
                self.finish()?;
                let part = match pieces.as_str() {
                    "" => prepared(),
                    pieces => prepared_pieces(pieces.split(',')),
                };
                self.add(part)
            }
            Word::Request(json) => {
                self.finish()?;
                self.add(request(json))
            }
            Word::Sql(text) => {
                self.finish()?;
                self.open = Some(Open::Statement(sql(text)));
                Ok(())
            }
            Word::Publish(to) => {
                self.finish()?;
                self.open = Some(Open::Message(to, Vec::new()));
                Ok(())
            }
            Word::Param(_) | Word::Rows(_) | Word::Field(..) => self.change(word),
        }
    }

    /// Reads the values of `--at`: the participant, and key-value operations.
    fn read_operations(&mut self, words: Vec<String>) -> Result<(), clap::Error> {
        let mut words = words.into_iter();
        let participant = words.next().unwrap_or_default();
        let operations = words
            .map(|word| parse_operation(&word))
            .collect::<Result<Vec<_>, _>>()
            .map_err(|reason| wrong(&format!("--at {participant}: {reason}")))?;
        let used = !operations.is_empty();
        if used {
            self.parts.push(Part {
                participant: participant.clone(),
                work: Work::Operations(operations),
            });
        }
        self.at = Some(At { participant, used });
        Ok(())
    }

    /// Adds an option to the statement or the message before it.
    fn change(&mut self, word: Word) -> Result<(), clap::Error> {
        self.open = Some(match (self.open.take(), word) {
            (Some(Open::Statement(before)), Word::Param(value)) => {
                Open::Statement(before.param(value))
            }
            (Some(Open::Statement(before)), Word::Rows(rows)) => {
                Open::Statement(before.expect_rows(rows))
            }
            (Some(Open::Message(to, mut options)), Word::Field(name, value)) => {
                options.push((name, value));
                Open::Message(to, options)
            }
            (_, Word::Field(name, _)) => {
                return Err(wrong(&format!("put --publish before --{name}")));
            }
            (_, Word::Rows(_)) => return Err(wrong("put --sql before --expect-rows")),
            _ => return Err(wrong("put --sql before --param and --number")),
        });
        Ok(())
    }

    /// Adds the statement or the message whose options are complete.
    fn finish(&mut self) -> Result<(), clap::Error> {
        match self.open.take() {
            None => Ok(()),
            Some(Open::Statement(statement)) => self.add(statement),
            Some(Open::Message(to, options)) => match message::read(&to, &options) {
                Ok(message) => self.add(message),
                Err(reason) => Err(wrong(&format!("--publish {to}: {reason}"))),
            },
        }
    }

    fn add(&mut self, part: impl Into<triumvir_client::Part>) -> Result<(), clap::Error> {
        let needed = "put --at PARTICIPANT before --prepared, --sql, --publish and --request";
        let at = self.at.as_mut().ok_or_else(|| wrong(needed))?;
        at.used = true;
        self.parts.push(Part {
            participant: at.participant.clone(),
            work: Work::Other(part.into()),
        });
        Ok(())
    }

    /// Refuses an `--at` that no operation or option follows.
    fn check_used(&self) -> Result<(), clap::Error> {
        match &self.at {
            Some(At {
                participant,
                used: false,
            }) => Err(wrong(&format!(
                "--at {participant} has no operation: add one, or --prepared, --sql, \
                 --publish or --request"
            ))),
            _ => Ok(()),
        }
    }
}

/// All options of this module, in the order of the command line.
fn in_order(matches: &ArgMatches) -> Vec<Word> {
    let mut words = Vec::new();
    let indices = |name| matches.indices_of(name).into_iter().flatten();
    let texts = |name| matches.get_many::<String>(name).into_iter().flatten();
    let mut values = indices("at");
    for occurrence in matches
        .get_occurrences::<String>("at")
        .into_iter()
        .flatten()
    {
        let occurrence: Vec<_> = occurrence.cloned().collect();
        let index = values.next().unwrap_or_default();
        if occurrence.len() > 1 {
            values.nth(occurrence.len() - 2);
        }
        words.push((index, Word::At(occurrence)));
    }
    let mut named = |name, word: fn(String) -> Word| {
        let found = indices(name).zip(texts(name));
        words.extend(found.map(|(index, text)| (index, word(text.clone()))));
    };
    named("prepared", Word::Prepared);
    named("sql", Word::Sql);
    named("param", |text| Word::Param(text.into()));
    named("publish", Word::Publish);
    named("request", Word::Request);
    for name in message::OPTIONS {
        let found = indices(name).zip(texts(name));
        words.extend(found.map(|(index, text)| (index, Word::Field(name, text.clone()))));
    }
    let numbers = matches.get_many::<Param>("number").into_iter().flatten();
    words.extend(indices("number").zip(numbers.map(|number| Word::Param(number.clone()))));
    let rows = matches.get_many::<u64>("expect-rows").into_iter().flatten();
    words.extend(indices("expect-rows").zip(rows.map(|rows| Word::Rows(*rows))));
    words.sort_by_key(|(index, _)| *index);
    words.into_iter().map(|(_, word)| word).collect()
}

/// Reads a number that [`Param`] holds exactly.
fn parse_number(text: &str) -> Result<Param, String> {
    /// The number of decimal digits that every `f64` keeps.
    const DIGITS_MAX: usize = 15;
    if let Ok(integer) = text.parse::<i64>() {
        return Ok(integer.into());
    }
    let digits = text.chars().filter(char::is_ascii_digit).count();
    match text.parse::<f64>() {
        Ok(_) if digits > DIGITS_MAX => Err(format!(
            "it has more than {DIGITS_MAX} digits: use --param, and cast it in the statement"
        )),
        Ok(number) if number.is_finite() => Ok(number.into()),
        _ => Err("it is not a number".to_owned()),
    }
}

fn wrong(message: &str) -> clap::Error {
    clap::Error::raw(ErrorKind::ValueValidation, format!("{message}\n"))
}

#[cfg(test)]
mod tests {
    use triumvir_client::{publish, publish_bytes, tombstone};

    use super::*;
    use crate::spec::Operation;

    fn parse(line: &str) -> Result<Vec<Part>, clap::Error> {
        let command = Parts::augment_args(Command::new("commit"));
        let matches = command.try_get_matches_from(line.split(' '))?;
        Parts::from_arg_matches(&matches).map(|Parts(parts)| parts)
    }

    #[test]
    fn numbers_are_exact_or_refused() {
        assert_eq!(parse_number("-0.01"), Ok(Param::Float(-0.01)));
        assert_eq!(
            parse_number("9007199254740993"),
            Ok(Param::Integer(9_007_199_254_740_993))
        );
        for wrong in ["123456789012345678.90", "NaN", "1e999", "x"] {
            assert!(parse_number(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn operations_for_the_same_participant_are_joined() {
        let parts = parse("commit --at a put:1=x get:2 --at b get:3 --at a delete:4").unwrap();
        let names: Vec<_> = parts.iter().map(|part| part.participant.as_str()).collect();
        assert_eq!(names, ["a", "b"]);
        let Work::Operations(operations) = &parts[0].work else {
            panic!("{parts:?}")
        };
        assert_eq!(operations.len(), 3);
        assert_eq!(operations[2], Operation::Delete { key: b"4".to_vec() });
    }

    #[test]
    fn options_belong_to_the_participant_and_the_statement_before_them() {
        let line = "commit --at orders --prepared --at stock --sql one --param -1 --param x \
                    --expect-rows 1 --sql two --at kv get:k --at jobs --prepared=a,b --at payments --request {\"amount\":5}";
        let parts = parse(line).unwrap();
        let other = |participant: &str, part: triumvir_client::Part| Part {
            participant: participant.to_owned(),
            work: Work::Other(part),
        };
        let one = sql("one").param("-1").param("x").expect_rows(1);
        assert_eq!(parts[0], other("orders", prepared()));
        assert_eq!(parts[1], other("stock", one.into()));
        assert_eq!(parts[2], other("stock", sql("two").into()));
        assert_eq!(parts[3].participant, "kv");
        assert_eq!(parts[4], other("jobs", prepared_pieces(["a", "b"])));
        assert_eq!(parts[5], other("payments", request(r#"{"amount":5}"#)));
    }

    #[test]
    fn a_message_has_its_content_and_headers() {
        let line = "commit --at events --publish a --data {\"n\":1} --header k=v=w --header l= \
                    --publish b --data -1 --publish c --key -1 --base64 AP8= --partition 3 \
                    --publish d --tombstone --key 4 --publish e --key 5 --tombstone";
        let parts = parse(line).unwrap();
        let first = publish("a", "{\"n\":1}").header("k", "v=w").header("l", "");
        let binary = publish_bytes("c", [0, 255]).key("-1").partition(3);
        let deletions = [tombstone("d", "4"), tombstone("e", "5")];
        let wanted = [first, publish("b", "-1"), binary]
            .into_iter()
            .chain(deletions);
        let wanted: Vec<_> = wanted.map(|message| Work::Other(message.into())).collect();
        let works: Vec<_> = parts.into_iter().map(|part| part.work).collect();
        assert_eq!(works, wanted);
        for wrong in [
            "commit --at a --publish b",
            "commit --at a --publish b --header k=v",
            "commit --at a --publish b --data 1 --data 2",
            "commit --at a --publish b --data 1 --param 2",
            "commit --at a --publish b --data 1 --base64 AA==",
            "commit --at a --publish b --data 1 --partition x",
            "commit --at a --publish b --base64 *",
            "commit --at a --publish b --tombstone",
            "commit --at a --key k --publish b --data 1",
        ] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_participant_without_work_and_a_bad_operation_are_refused() {
        assert!(parse("commit --at a").is_err());
        assert!(parse("commit --at a --at b get:1").is_err());
        assert!(parse("commit --at a get:1 --param 1").is_err());
        let error = parse("commit --at a add:x=y").unwrap_err().to_string();
        assert!(error.contains("--at a") && error.contains("`y`"), "{error}");
    }
}

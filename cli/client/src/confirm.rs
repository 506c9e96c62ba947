//! What a person types before something that cannot be taken back.
use crate::{
    failure::{Exit, Failure},
    terminal,
};

/// What came of a question.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The word was typed.
    Yes,
    /// Something else was.
    Other,
    /// Nobody is there who could be asked.
    Nobody,
}

/// Asks a person to type `word`.
pub fn ask(question: &str, word: &str) -> Result<Answer, Failure> {
    Ok(read(question)?.map_or(Answer::Nobody, |answer| if answer.trim() == word { Answer::Yes } else { Answer::Other }))
}

/// Asks for one of `choices`, by its number or text. `None` if there is no terminal.
pub fn choose(question: &str, choices: &[String]) -> Result<Option<usize>, Failure> {
    let list: Vec<_> = choices.iter().zip(1..).map(|(choice, number)| format!("  {number}  {choice}\n")).collect();
    while let Some(answer) = read(&format!("{question}\n{}Type a number: ", list.concat()))? {
        if answer.is_empty() {
            return Err(Failure::new(Exit::Usage, "unconfirmed", "there was no answer; nothing was changed")
                .next("answer the question, or add --yes"));
        }
        let chosen = (0..choices.len()).find(|it| [&choices[*it][..], &(it + 1).to_string()].contains(&answer.trim()));
        if chosen.is_some() {
            return Ok(chosen);
        }
    }
    Ok(None)
}

fn read(question: &str) -> Result<Option<String>, Failure> {
    terminal::ask(question).map_err(|error| Failure::io("cannot read the confirmation", &error))
}

//! The expressions of `APPLY` and `FILTER`: instructions for a stack, so that a loop evaluates them, and
//! can pause anywhere.

mod dates;
mod functions;
mod occurrences;
mod parser;

use super::row::Row;
use super::value::Value;
use crate::arguments::quoted;
use functions::Plain;
use raftkv_json::Pace;
use std::cmp::Ordering;

const INSTRUCTION_WORK: usize = 20;

#[derive(Clone, Copy)]
enum Operator {
    Arithmetic(fn(f64, f64) -> f64),
    /// `==` or `!=`, by what it gives for equal values.
    Equality(bool),
    Order(fn(Ordering) -> bool),
    /// `||` or `&&`, by the truth with which its first operand decides it.
    Logical(bool),
}

enum Instruction {
    Constant(Value),
    /// With its name, for the error if its value is missing.
    Column(usize, Vec<u8>),
    Exists(usize),
    Binary(Operator),
    Not,
    /// With the number of its arguments.
    Call(Plain, usize),
    Contains,
    /// Takes a value, and goes to `target` if it has this truth.
    Branch {
        truth: bool,
        target: usize,
    },
    Jump(usize),
}

pub(super) struct Expression(Vec<Instruction>);

fn binary(operator: Operator, left: &Value, right: &Value) -> Result<Value, String> {
    let numbers = || left.number().zip(right.number());
    Ok(match operator {
        Operator::Arithmetic(compute) => {
            let (left, right) = numbers().ok_or("Could not convert value to a number")?;
            Value::Number(compute(left, right))
        }
        Operator::Equality(if_equal) => {
            Value::truth((left.compare(right) == Some(Ordering::Equal)) == if_equal)
        }
        Operator::Order(holds) => match left.compare(right) {
            None if numbers().is_none() => return Err("Error converting string".to_owned()),
            order => Value::truth(order.is_some_and(holds)),
        },
        Operator::Logical(_) => unreachable!("it has become branches"),
    })
}

impl Instruction {
    /// Returns the target, if it jumps.
    fn execute(&self, stack: &mut Vec<Value>, row: &mut Row) -> Result<Option<usize>, String> {
        let mut pop = || stack.pop().expect("the parser has counted the operands");
        let value = match self {
            Instruction::Constant(value) => value.clone(),
            Instruction::Column(column, name) => match &row.values[*column] {
                Value::Missing => {
                    return Err(format!(
                        "Could not find the value for a parameter name, consider using EXISTS if \
                         applicable for {}",
                        quoted(name)
                    ));
                }
                value => value.clone(),
            },
            Instruction::Exists(column) => {
                Value::truth(!matches!(row.values[*column], Value::Missing))
            }
            Instruction::Binary(operator) => {
                let (right, left) = (pop(), pop());
                row.meter.count_work(left.bytes() + right.bytes());
                binary(*operator, &left, &right)?
            }
            Instruction::Not => Value::truth(!pop().is_true()),
            Instruction::Call(function, count) => {
                let first = stack.len() - count;
                row.meter.count_work(stack[first..].iter().map(|it| 50 + 2 * it.bytes()).sum());
                let value = function(&stack[first..])?;
                stack.truncate(first);
                row.charge(value.bytes())?;
                value
            }
            Instruction::Contains => unreachable!("`evaluate` does what pauses"),
            Instruction::Branch { truth, target } => {
                return Ok((pop().is_true() == *truth).then_some(*target));
            }
            Instruction::Jump(target) => return Ok(Some(*target)),
        };
        stack.push(value);
        Ok(None)
    }
}

impl Expression {
    pub async fn evaluate(&self, row: &mut Row<'_>) -> Result<Value, String> {
        let (mut stack, mut at) = (Vec::new(), 0);
        while let Some(instruction) = self.0.get(at) {
            if let Instruction::Contains = instruction {
                let args = stack.split_off(stack.len() - 2);
                stack.push(occurrences::contains(&args, row.meter).await?);
                at += 1;
            } else {
                at = instruction.execute(&mut stack, row)?.unwrap_or(at + 1);
            }
            row.meter.spend(INSTRUCTION_WORK).await;
        }
        Ok(stack.pop().expect("an expression has a value"))
    }
}

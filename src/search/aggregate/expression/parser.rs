//! Parses an expression. From the loosest to the tightest, the operators are `||`, `&&`, `!`,
//! comparisons, `+ -`, `* / %` and `^`.

use super::functions::{Body, Function};
use super::{Expression, Instruction, Operator};
use crate::aggregate::value::Value;
use crate::arguments::{past_limit, quoted};
use crate::numbers::parse_number;
use crate::query::{QUERY_DEPTH_MAX, number_bytes, unescaped, word_bytes};
use std::cmp::Ordering;

const NOT: u8 = 3;
const COMPARISON: u8 = 4;
const POWER: u8 = 7;

/// With how tightly they bind. A sign comes before the shorter one with which it begins.
const OPERATORS: [(&str, u8, Operator); 14] = [
    ("||", 1, Operator::Logical(true)),
    ("&&", 2, Operator::Logical(false)),
    ("==", COMPARISON, Operator::Equality(true)),
    ("!=", COMPARISON, Operator::Equality(false)),
    ("<=", COMPARISON, Operator::Order(Ordering::is_le)),
    (">=", COMPARISON, Operator::Order(Ordering::is_ge)),
    ("<", COMPARISON, Operator::Order(Ordering::is_lt)),
    (">", COMPARISON, Operator::Order(Ordering::is_gt)),
    ("+", 5, Operator::Arithmetic(|left, right| left + right)),
    ("-", 5, Operator::Arithmetic(|left, right| left - right)),
    ("*", 6, Operator::Arithmetic(|left, right| left * right)),
    ("/", 6, Operator::Arithmetic(|left, right| left / right)),
    ("%", 6, Operator::Arithmetic(|left, right| left % right)),
    ("^", POWER, Operator::Arithmetic(f64::powf)),
];

/// The most operands and operators in all expressions of an aggregation.
pub(crate) const EXPRESSION_TERMS_MAX: usize = 16 * 1024;

type Parsed<T = ()> = Result<T, String>;

struct Parser<'a> {
    text: &'a [u8],
    at: usize,
    depth: usize,
    terms: &'a mut usize,
    column_named: &'a mut dyn FnMut(&[u8]) -> Parsed<usize>,
    instructions: Vec<Instruction>,
}

impl Expression {
    /// `terms` counts those of all expressions.
    pub fn parse(
        text: &[u8],
        terms: &mut usize,
        column_named: &mut dyn FnMut(&[u8]) -> Parsed<usize>,
    ) -> Parsed<Expression> {
        let instructions = Vec::new();
        let mut parser = Parser { text, at: 0, depth: 0, terms, column_named, instructions };
        parser.expression(0)?;
        if !parser.rest().is_empty() {
            return Err(parser.syntax_error());
        }
        Ok(Expression(parser.instructions))
    }
}

impl<'a> Parser<'a> {
    /// Passes spaces first.
    fn rest(&mut self) -> &'a [u8] {
        let rest = self.text[self.at..].trim_ascii_start();
        self.at = self.text.len() - rest.len();
        rest
    }

    fn syntax_error(&mut self) -> String {
        let near = quoted(self.rest());
        format!("Syntax error at offset {} near '{near}'", self.at)
    }

    fn take(&mut self, sign: u8) -> bool {
        let is_next = self.rest().first() == Some(&sign);
        self.at += usize::from(is_next);
        is_next
    }

    fn expect(&mut self, sign: u8) -> Parsed {
        if self.take(sign) { Ok(()) } else { Err(self.syntax_error()) }
    }

    /// Returns the place of the instruction.
    fn push(&mut self, instruction: Instruction) -> usize {
        self.instructions.push(instruction);
        self.instructions.len() - 1
    }

    /// Lets the jump at this place lead to the next instruction.
    fn land(&mut self, jump: usize) {
        let next = self.instructions.len();
        if let Instruction::Branch { target, .. } | Instruction::Jump(target) =
            &mut self.instructions[jump]
        {
            *target = next;
        }
    }

    fn count_term(&mut self) -> Parsed {
        *self.terms += 1;
        if *self.terms > EXPRESSION_TERMS_MAX {
            return Err(past_limit("expressions", EXPRESSION_TERMS_MAX, "operands and operators"));
        }
        Ok(())
    }

    /// An operand, and the operators after it that bind at least so tightly.
    fn expression(&mut self, binding_min: u8) -> Parsed {
        if self.depth == QUERY_DEPTH_MAX {
            return Err(past_limit("an expression", QUERY_DEPTH_MAX, "levels"));
        }
        self.depth += 1;
        self.operand()?;
        let mut last_binding = 0;
        while let rest = self.rest()
            && let Some(&(sign, binding, operator)) =
                OPERATORS.iter().find(|it| rest.starts_with(it.0.as_bytes()))
            && binding >= binding_min
        {
            if (last_binding, binding) == (COMPARISON, COMPARISON) {
                return Err(self.syntax_error());
            }
            self.count_term()?;
            self.at += sign.len();
            last_binding = binding;
            if let Operator::Logical(truth) = operator {
                self.logical(truth, binding)?;
            } else {
                self.expression(binding + u8::from(binding != POWER))?;
                self.push(Instruction::Binary(operator));
            }
        }
        self.depth -= 1;
        Ok(())
    }

    /// The second operand is evaluated only if the first lacks this truth.
    fn logical(&mut self, truth: bool, binding: u8) -> Parsed {
        let branch = self.push(Instruction::Branch { truth, target: 0 });
        self.expression(binding + 1)?;
        self.push(Instruction::Not);
        self.push(Instruction::Not);
        let jump = self.push(Instruction::Jump(0));
        self.land(branch);
        self.push(Instruction::Constant(Value::truth(truth)));
        self.land(jump);
        Ok(())
    }

    fn operand(&mut self) -> Parsed {
        self.count_term()?;
        let rest = self.rest();
        let instruction = match rest {
            [b'(', ..] => {
                self.at += 1;
                self.expression(0)?;
                return self.expect(b')');
            }
            [b'!', ..] => {
                self.at += 1;
                self.expression(NOT)?;
                Instruction::Not
            }
            [b'@', name @ ..] if word_bytes(name) > 0 => {
                self.at += 1 + word_bytes(name);
                let name = unescaped(&name[..word_bytes(name)]);
                Instruction::Column((self.column_named)(&name)?, name)
            }
            [quote @ (b'"' | b'\''), inside @ ..] => {
                let mut len = 0;
                while inside.get(len).ok_or_else(|| self.syntax_error())? != quote {
                    len += 1 + usize::from(inside[len] == b'\\');
                }
                self.at += len + 2;
                Instruction::Constant(Value::text(&unescaped(&inside[..len])))
            }
            [letter, ..] if letter.is_ascii_alphabetic() => return self.symbol(rest),
            _ => {
                let text = &rest[..number_bytes(rest)];
                let number = parse_number(text).ok_or_else(|| self.syntax_error())?;
                self.at += text.len();
                Instruction::Constant(Value::Number(number))
            }
        };
        self.push(instruction);
        Ok(())
    }

    /// A constant or a call.
    fn symbol(&mut self, rest: &[u8]) -> Parsed {
        let name = &rest[..word_bytes(rest)];
        self.at += name.len();
        if !self.take(b'(') {
            self.push(Instruction::Constant(match name {
                b"NULL" => Value::Null,
                b"inf" => Value::Number(f64::INFINITY),
                _ => return Err(format!("Unknown symbol '{}'", quoted(name))),
            }));
            return Ok(());
        }
        if name.eq_ignore_ascii_case(b"case") {
            return self.case();
        }
        let (function, first, mut count) = (Function::named(name)?, self.instructions.len(), 0);
        while !self.take(b')') {
            if count > 0 {
                self.expect(b',')?;
            }
            self.expression(0)?;
            count += 1;
        }
        function.check_count(count)?;
        if let ("exists", [Instruction::Column(column, _)]) =
            (function.name, &self.instructions[first..])
        {
            self.instructions[first] = Instruction::Exists(*column);
        } else {
            self.push(match function.body {
                Body::Plain(call) => Instruction::Call(call, count),
                Body::Contains => Instruction::Contains,
            });
        }
        Ok(())
    }

    /// `condition, then, otherwise)`. Only one of the last two is evaluated.
    fn case(&mut self) -> Parsed {
        self.expression(0)?;
        self.expect(b',')?;
        let branch = self.push(Instruction::Branch { truth: false, target: 0 });
        self.expression(0)?;
        self.expect(b',')?;
        let jump = self.push(Instruction::Jump(0));
        self.land(branch);
        self.expression(0)?;
        self.land(jump);
        self.expect(b')')
    }
}

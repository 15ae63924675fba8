//! The settings of the cluster that `CONFIG SET` has changed, and whether the cluster has an archive.
//! They are a part of the state from feature level 10 on. No entry's result depends on them, so the
//! digest leaves them out.
//!
//! ```text
//! an entry: opcode 1, then changes. A snapshot: length 4, then changes
//! a change: setting 1, is a removal? 1, value 8, node 8, flag 8
//! ```

use crate::EvictionPolicy;
use crate::entry::opcode::Opcode;
use raftkv_util::codec::{Malformed, Reader, put_bool, put_sized, put_u8, put_u64};

/// The numbers are part of the log's format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClusterSetting {
    /// In bytes; 0: the store's limit follows from the memory limit.
    MaxMemory = 0,
    /// A place in [`EvictionPolicy::ALL`].
    Policy = 1,
    /// In milliseconds.
    ScriptTime = 2,
    /// The bits of `notify-keyspace-events`.
    Notifications = 3,
    /// The leader sets it: 0 while an archive advances, or else the time since which that has not.
    Archive = 4,
}

impl ClusterSetting {
    const ALL: [Self; 5] =
        [Self::MaxMemory, Self::Policy, Self::ScriptTime, Self::Notifications, Self::Archive];

    fn value_max(self) -> u64 {
        match self {
            Self::MaxMemory | Self::Archive => i64::MAX as u64,
            Self::Policy => EvictionPolicy::ALL.len() as u64 - 1,
            Self::ScriptTime => u32::MAX.into(),
            Self::Notifications => u16::MAX.into(),
        }
    }
}

/// A value that takes the place of the nodes' flags.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Override {
    pub setting: ClusterSetting,
    pub value: u64,
    /// The number of the node that took the command, and the value of its flag then. They show later
    /// whether the operator has changed that flag.
    pub node: u64,
    pub flag: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SettingChange {
    Set(Override),
    /// Has no effect if another value was set meanwhile.
    Remove(Override),
}

impl SettingChange {
    const BYTES: usize = 26;

    pub fn to_entry(changes: &[SettingChange]) -> Vec<u8> {
        let mut out = vec![Opcode::Configure as u8];
        for change in changes {
            change.encode(&mut out);
        }
        out
    }

    pub fn of_entry(command: &[u8]) -> Result<Vec<Self>, Malformed> {
        Self::decode_all(command.get(1..).unwrap_or_default())
    }

    fn encode(&self, out: &mut Vec<u8>) {
        let (SettingChange::Set(it) | SettingChange::Remove(it)) = self;
        put_u8(out, it.setting as u8);
        put_bool(out, matches!(self, SettingChange::Remove(_)));
        for number in [it.value, it.node, it.flag] {
            put_u64(out, number);
        }
    }

    fn decode_all(bytes: &[u8]) -> Result<Vec<Self>, Malformed> {
        bytes.chunks(Self::BYTES).map(|it| Self::read(&mut Reader::new(it))).collect()
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let setting = ClusterSetting::ALL.get(usize::from(reader.u8("setting")?));
        let setting = *setting.ok_or(Malformed("setting"))?;
        let is_removal = reader.bool("kind of a change")?;
        let value = reader.u64("value of a setting")?;
        if value > setting.value_max() {
            return Err(Malformed("value of a setting"));
        }
        let it = Override { setting, value, node: reader.u64("node")?, flag: reader.u64("flag")? };
        Ok(if is_removal { SettingChange::Remove(it) } else { SettingChange::Set(it) })
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Settings([Option<Override>; ClusterSetting::ALL.len()]);

impl Settings {
    #[inline]
    pub fn get(&self, setting: ClusterSetting) -> Option<u64> {
        self.0[setting as usize].map(|it| it.value)
    }

    pub fn overrides(&self) -> impl Iterator<Item = Override> {
        self.0.into_iter().flatten()
    }

    /// Only those of `CONFIG SET`.
    pub fn without_archive(mut self) -> Self {
        self.0[ClusterSetting::Archive as usize] = None;
        self
    }

    pub(crate) fn apply(&mut self, changes: &[SettingChange]) {
        for change in changes {
            match *change {
                SettingChange::Set(it) => self.0[it.setting as usize] = Some(it),
                SettingChange::Remove(it) => {
                    self.0[it.setting as usize].take_if(|present| *present == it);
                }
            }
        }
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_sized(out, |out| self.overrides().for_each(|it| SettingChange::Set(it).encode(out)));
    }

    pub(crate) fn encoded_bytes(&self) -> usize {
        size_of::<u32>() + self.overrides().count() * SettingChange::BYTES
    }

    /// `changes` come without their length.
    pub(crate) fn decode(changes: &[u8]) -> Result<Self, Malformed> {
        let mut settings = Settings::default();
        settings.apply(&SettingChange::decode_all(changes)?);
        Ok(settings)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_the_documented_ones_and_a_removal_spares_a_newer_value() {
        let old = Override { setting: ClusterSetting::Policy, value: 2, node: 3, flag: 4 };
        let mut entry = SettingChange::to_entry(&[SettingChange::Set(old)]);
        let long = u64::to_be_bytes;
        assert_eq!(entry, [&[58, 1, 0][..], &long(2), &long(3), &long(4)].concat());
        let mut settings = Settings::decode(&entry[1..]).unwrap();
        settings.apply(&[SettingChange::Remove(Override { value: 1, ..old })]);
        assert_eq!(settings.get(ClusterSetting::Policy), Some(2));
        settings.apply(&[SettingChange::Remove(old)]);
        assert_eq!(settings, Settings::default());
        assert!((2..entry.len()).all(|end| SettingChange::of_entry(&entry[..end]).is_err()));
        entry[10] = 8;
        assert!(SettingChange::of_entry(&entry).is_err());
    }
}

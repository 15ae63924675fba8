//! Memory that the kernel can hand to a disk as it is.

/// Alignment of the memory for direct writes, in bytes. It suits every disk.
pub const ALIGNMENT: usize = 4 << 10;

/// Bytes aligned for direct writes.
#[derive(Default)]
pub struct Aligned {
    memory: Vec<u8>,
    start: usize,
}

impl Aligned {
    /// Empties it. The next `bytes_max` bytes that are appended will be aligned.
    pub fn begin(&mut self, bytes_max: usize) -> &mut Vec<u8> {
        self.memory.clear();
        self.memory.reserve(bytes_max + ALIGNMENT);
        self.start = self.memory.as_ptr().align_offset(ALIGNMENT);
        self.memory.resize(self.start, 0);
        &mut self.memory
    }

    /// Holds this many zeros.
    pub fn fill(&mut self, zeros: usize) {
        let end = self.begin(zeros).len() + zeros;
        self.memory.resize(end, 0);
    }

    pub fn bytes(&self) -> &[u8] {
        &self.memory[self.start..]
    }

    /// Empties it, and frees memory beyond `bytes_max`.
    pub fn clear(&mut self, bytes_max: usize) {
        self.start = 0;
        self.memory.clear();
        self.memory.shrink_to(bytes_max);
    }

    pub fn copy(&mut self, bytes: &[u8]) -> &[u8] {
        self.begin(bytes.len()).extend_from_slice(bytes);
        self.bytes()
    }
}

pub fn is_aligned(bytes: &[u8]) -> bool {
    bytes.as_ptr().align_offset(ALIGNMENT) == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_memory_of_a_long_write_is_freed() {
        let mut image = Aligned::default();
        image.fill(1 << 20);
        image.clear(1000);
        assert_eq!((image.bytes().len(), image.memory.capacity()), (0, 1000));
    }
}

//! Fuzz tests for every decoder of external or stored data: no input may violate its guarantees.
//!
//! The decoders are in `decoders/`, one file each. This test runs them with a stable toolchain on their corpus, on
//! damaged variants of it, and on reproducible random bytes. `make fuzz DECODER=manifest` searches further.
//!
//! The `seed-*` files of a corpus are generated from values; `SYNOD_FUZZ_CORPUS=write` generates them again. Inputs
//! found by `cargo fuzz` are stored in the same directory. So are the samples of every primitive type, which are not committed.

mod decoders;

use std::fs;
use std::path::PathBuf;

use decoders::{ALL, Decoder, batch, frame};
use synod_effort::by_effort;
use synod_proto::samples::SeededRandom;
use synod_types::PrimitiveKind;

/// Number of random inputs for each decoder.
const RANDOM: usize = 1_000;

fn corpus(decoder: &Decoder) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("offline/fuzz/corpus").join(decoder.name)
}

fn inputs(decoder: &Decoder) -> Vec<Vec<u8>> {
    let files = fs::read_dir(corpus(decoder)).unwrap();
    let mut paths: Vec<_> = files.map(|file| file.unwrap().path()).collect();
    paths.sort();
    assert!(!paths.is_empty(), "{} has no corpus", decoder.name);
    paths.into_iter().map(|path| fs::read(path).unwrap()).collect()
}

fn below(random: &mut SeededRandom, bound: usize) -> usize {
    random.below(bound as u64) as usize
}

fn random_bytes(random: &mut SeededRandom, length: usize) -> Vec<u8> {
    (0..length).map(|_| random.below(256) as u8).collect()
}

/// A corpus input with one to four modifications.
fn damage(random: &mut SeededRandom, inputs: &[Vec<u8>]) -> Vec<u8> {
    let mut bytes = inputs[below(random, inputs.len())].clone();
    for _ in 0..=below(random, 4) {
        let at = below(random, bytes.len());
        match below(random, 7) {
            0 if !bytes.is_empty() => bytes[at] ^= 1 << below(random, 8),
            1 if !bytes.is_empty() => bytes[at] = [0, 1, 0x7f, 0x80, 0xff][below(random, 5)],
            2 => bytes.truncate(at),
            3 => {
                let length = below(random, 9);
                let extra = random_bytes(random, length);
                bytes.splice(at..at, extra);
            }
            4 => {
                let end = (at + below(random, 16)).min(bytes.len());
                bytes.drain(at..end);
            }
            5 => {
                let other = &inputs[below(random, inputs.len())];
                let from = below(random, other.len());
                let to = (from + below(random, 64)).min(other.len());
                bytes.splice(at..at, other[from..to].iter().copied());
            }
            _ => {
                let end = (at + below(random, 64)).min(bytes.len());
                let again = bytes[at..end].to_vec();
                bytes.splice(at..at, again);
            }
        }
    }
    bytes
}

#[test]
fn seeds_match_the_current_format_and_are_accepted() {
    for decoder in &ALL {
        let dir = corpus(decoder);
        for (number, seed) in (decoder.seeds)().into_iter().enumerate() {
            let path = dir.join(format!("seed-{number}"));
            if std::env::var("SYNOD_FUZZ_CORPUS").is_ok_and(|what| what == "write") {
                fs::create_dir_all(&dir).unwrap();
                fs::write(&path, &seed).unwrap();
            }
            let stored = fs::read(&path).unwrap();
            assert!(
                stored == seed,
                "{} differs from the current format: can old data still be read?",
                path.display()
            );
            assert!((decoder.run)(&seed), "{} is rejected", path.display());
        }
    }
}

#[test]
fn corpus_inputs_violate_no_guarantee() {
    for decoder in &ALL {
        for input in inputs(decoder) {
            (decoder.run)(&input);
        }
    }
}

#[test]
fn damaged_inputs_violate_no_guarantee() {
    let count = by_effort(100, 3_000);
    for (number, decoder) in ALL.iter().enumerate() {
        let (inputs, mut random) = (inputs(decoder), SeededRandom::new(number as u64));
        let accepted = (0..count).filter(|_| (decoder.run)(&damage(&mut random, &inputs))).count();
        assert!(accepted < count, "{} accepts everything", decoder.name);
    }
}

#[test]
fn samples_of_every_type_violate_no_guarantee() {
    let mut random = SeededRandom::new(1);
    for decoder in &ALL {
        let sample = match decoder.name {
            "batch" => batch::sample,
            "frame" => frame::sample,
            _ => continue,
        };
        for kind in PrimitiveKind::ALL {
            println!("{} of {kind}", decoder.name);
            let mut inputs: Vec<_> = (0..5).map(|_| sample(kind, &mut random)).collect();
            // A batch with an unknown enum value is rejected.
            inputs.retain(|input| (decoder.run)(input));
            assert!(!inputs.is_empty(), "every sample is rejected");
            if std::env::var("SYNOD_FUZZ_CORPUS").is_ok_and(|what| what == "write") {
                fs::write(corpus(decoder).join(format!("sample-{kind}")), &inputs[0]).unwrap();
            }
            for _ in 0..40 {
                (decoder.run)(&damage(&mut random, &inputs));
            }
        }
    }
}

#[test]
fn random_inputs_violate_no_guarantee() {
    for (number, decoder) in ALL.iter().enumerate() {
        let mut random = SeededRandom::new(!(number as u64));
        for _ in 0..RANDOM {
            let length = below(&mut random, 300);
            (decoder.run)(&random_bytes(&mut random, length));
        }
        (decoder.run)(&[]);
    }
}

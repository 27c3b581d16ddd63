//! Installs the clients at pinned versions.

use std::env::consts::ARCH;
use std::path::PathBuf;

use crate::install::{self, Installer};
use crate::scripts::Scripts;
use crate::{Context, files, process};

/// The paths of the broker and of the clients.
pub(super) struct Programs<'a> {
    pub(super) context: &'a Context<'a>,
    pub(super) mini_kafka: PathBuf,
    pub(super) kcat: PathBuf,
    pub(super) scripts: Scripts,
}

impl<'a> Programs<'a> {
    pub(super) fn install(context: &'a Context<'a>) -> Result<Self, String> {
        Ok(Self {
            context,
            kcat: Kcat::install(&context.installer)?.program,
            scripts: Scripts::install(context, "kafka", PYTHON_PACKAGES, &["kafkajs@2.2.4"])?,
            mini_kafka: context.server("mini-kafka", "MINI_KAFKA_BIN")?,
        })
    }
}

/// Debian's `kcat`, unpacked together with its libraries.
pub(crate) struct Kcat {
    /// A script that runs `kcat` with these libraries.
    pub(crate) program: PathBuf,
    /// The file of librdkafka.
    pub(crate) library: PathBuf,
}

impl Kcat {
    pub(crate) fn install(installer: &Installer) -> Result<Self, String> {
        let packages = ["kcat=1.7.1-2", "librdkafka1=2.0.2-1", "libsasl2-2", "libyajl2"];
        let bin = installer.debian("kcat", "bookworm", &packages)?;
        let program = bin.join("kcat.sh");
        if !program.exists() {
            files::write(&program, KCAT_LAUNCHER)?;
            process::run("chmod", process::isolated("chmod", &bin).arg("+x").arg(&program))?;
        }
        let library = bin.join(format!("../lib/{ARCH}-linux-gnu/librdkafka.so.1"));
        Ok(Self { program, library })
    }
}

/// Installs `confluent-kafka` alone, and returns its `PYTHONPATH`.
pub(crate) fn install_confluent(installer: &Installer) -> Result<PathBuf, String> {
    installer.pip("confluent-kafka", &install::python(&installer.directory)?, &[CONFLUENT])
}

const KCAT_LAUNCHER: &str = r#"#!/bin/sh
LD_LIBRARY_PATH=$(echo "${0%/*}"/../lib/*-linux-*) exec "${0%/*}/kcat" "$@"
"#;

const CONFLUENT: &str = "confluent-kafka==2.16.2";

/// The clients, and the libraries for their codecs.
const PYTHON_PACKAGES: &[&str] = &[
    "aiokafka==0.15.0",
    CONFLUENT,
    "kafka-python==3.0.13",
    "cramjam==2.15.1",
    "lz4==4.4.5",
    "python-snappy==0.7.3",
    "typing-extensions==4.16.0",
    "zstandard==0.26.0",
];

//! Checks that the data, programs and interfaces of earlier releases work with this build.

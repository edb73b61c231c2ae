//! The buffer below HTTP/2.

use futures::FutureExt as _;
use synod_proto::Corked;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

#[tokio::test]
async fn flushed_frames_leave_together_at_the_next_flush_or_read() {
    for reads in [false, true] {
        let (near, mut far) = duplex(1_000);
        let (mut corked, mut received) = (Corked::new(near), [0; 100]);
        for frame in [b"one", b"two"] {
            corked.write_all(frame).await.unwrap();
            corked.flush().await.unwrap();
            assert!(far.read(&mut received).now_or_never().is_none());
        }
        match reads {
            true => assert!(corked.read_u8().now_or_never().is_none()),
            false => corked.flush().await.unwrap(),
        }
        let bytes = far.read(&mut received).await.unwrap();
        assert_eq!(&received[..bytes], b"onetwo");
    }
}

#[tokio::test]
async fn writes_of_all_sizes_reach_a_slow_reader_in_order() {
    let (near, mut far) = duplex(700);
    let sizes = [1, 300, 16_000, 300, 300, 40_000, 5, 16_384, 16_385, 9];
    let frames: Vec<_> = (0..).zip(sizes).map(|(byte, size)| vec![byte; size]).collect();
    let (mut corked, mut received) = (Corked::new(near), Vec::new());
    let write = async {
        for frame in &frames {
            corked.write_all(frame).await?;
            corked.flush().await?;
        }
        corked.shutdown().await
    };
    tokio::try_join!(write, far.read_to_end(&mut received)).unwrap();
    assert!(received == frames.concat());
}

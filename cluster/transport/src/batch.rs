//! A queue of messages seen as a stream of frames.

use breakwater_proto::transport::{Frame, Message};
use futures::Stream;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::sync::mpsc;

/// Bounds a frame so that one slow receiver needn't hold much; with 1 KB messages about 256 KB.
const MESSAGES_MAX: usize = 256;
/// A frame is closed early once it holds this much, so that it stays below gRPC's message limit.
pub(crate) const FRAME_BYTES_MAX: usize = 16 << 20;

pub(crate) struct Batches {
    queue: mpsc::Receiver<Message>,
    held: Vec<Message>,
    /// Whether other tasks have run since the first of the held messages was received.
    gathered: bool,
}

impl Batches {
    pub(crate) fn new(queue: mpsc::Receiver<Message>) -> Self {
        Batches { queue, held: Vec::new(), gathered: false }
    }

    /// Takes from what is held as many messages as a frame may carry.
    fn frame(&mut self) -> Frame {
        let mut bytes = 0;
        let mut n = 0;
        for m in &self.held {
            bytes += m.payload.len();
            if n > 0 && bytes > FRAME_BYTES_MAX / 2 {
                break;
            }
            n += 1;
        }
        let rest = self.held.split_off(n);
        Frame { messages: std::mem::replace(&mut self.held, rest) }
    }
}

impl Stream for Batches {
    type Item = Frame;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Frame>> {
        let this = self.get_mut();
        let room = MESSAGES_MAX.saturating_sub(this.held.len());
        if room > 0 {
            let polled = this.queue.poll_recv_many(cx, &mut this.held, room);
            match polled {
                Poll::Pending if this.held.is_empty() => return Poll::Pending,
                Poll::Ready(0) if this.held.is_empty() => return Poll::Ready(None),
                Poll::Pending | Poll::Ready(_) => {}
            }
        }
        // A frame costs both nodes a system call and a wake-up: messages that other tasks are about to send share this one.
        if !std::mem::replace(&mut this.gathered, true) {
            // This schedules a wake-up for when the worker has run out of other tasks.
            let _ = std::pin::pin!(tokio::task::yield_now()).poll(cx);
            return Poll::Pending;
        }
        let frame = this.frame();
        // What didn't fit has waited already.
        this.gathered = !this.held.is_empty();
        Poll::Ready(Some(frame))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::{StreamExt, poll};

    #[tokio::test]
    async fn a_frame_includes_messages_that_other_tasks_send_meanwhile() {
        let (queue, messages) = mpsc::channel(8);
        let mut batches = Batches::new(messages);
        let message = |id| Message { id, ..Message::default() };
        queue.send(message(1)).await.unwrap();
        assert!(poll!(batches.next()).is_pending());
        queue.send(message(2)).await.unwrap();
        let Poll::Ready(Some(frame)) = poll!(batches.next()) else { panic!("it waits again") };
        assert_eq!(frame.messages.iter().map(|message| message.id).collect::<Vec<_>>(), [1, 2]);
        queue.send(message(3)).await.unwrap();
        drop(queue);
        assert_eq!(batches.next().await.map(|frame| frame.messages.len()), Some(1));
        assert!(batches.next().await.is_none());
    }
}

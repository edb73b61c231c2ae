"""The protocol. Its coroutines run on the thread of `runtime`, whichever API the program uses."""

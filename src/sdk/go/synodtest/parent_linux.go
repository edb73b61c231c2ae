package synodtest

import "syscall"

// endWithParent stops the group if the test panics or is killed.
func endWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGINT} }

//go:build !linux

package synodtest

import "syscall"

func endWithParent() *syscall.SysProcAttr { return nil }

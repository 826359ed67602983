//go:build !linux

package kafkaclients

import "syscall"

func endWithParent() *syscall.SysProcAttr { return nil }

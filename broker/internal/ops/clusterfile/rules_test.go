package clusterfile_test

import (
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/broker/internal/ops/clusterfile"
)

func init() { clusterfile.Rules = ops.Commands{} }

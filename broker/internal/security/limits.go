package security

import (
	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/security/acl"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/coord"
)

// CheckLimits warns of users, rules and quotas that are near their limits.
func CheckLimits(r *health.Report, image *coord.Image) {
	for table, limit := range map[string]health.Limit{
		auth.UserTable:             {Unit: "users", Max: maxItems, Command: "teralog user ls"},
		acl.Table:                  {Unit: "access rules", Max: maxItems, Command: "teralog acl ls"},
		admission.QuotaTable:       {Unit: "quotas", Max: maxItems, Command: "teralog quota ls"},
		admission.ClientQuotaTable: {Unit: "client quotas", Max: maxClientQuotas, Command: "teralog quota clients"},
	} {
		limit.CheckTable(r, image, table)
	}
}

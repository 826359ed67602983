package protocol

// DescribeClientQuotas lists quotas, and AlterClientQuotas changes them.
type (
	DescribeClientQuotasRequest struct {
		Filters []QuotaFilter
		Strict  bool // leave out entities with parts that no filter names
	}
	QuotaFilter struct {
		Type  string
		Match int8 // 0: Name; 1: the default; 2: any name or the default
		Name  *string
	}
	DescribeClientQuotasResponse struct {
		ThrottleMillis int32
		Code           Code
		Message        string `null:"zero"`
		Entries        []QuotaEntry
	}
	QuotaEntry struct {
		Entity []EntityPart
		Values []QuotaValue
	}
	EntityPart struct {
		Type string
		Name *string // nil: the default
	}
	QuotaValue struct {
		Key   string
		Value float64
	}
	AlterClientQuotasRequest struct {
		Entries      []QuotaChange
		ValidateOnly bool
	}
	QuotaChange struct {
		Entity []EntityPart
		Ops    []QuotaOp
	}
	QuotaOp struct {
		Key    string
		Value  float64
		Remove bool
	}
	AlterClientQuotasResponse struct {
		ThrottleMillis int32
		Entries        []QuotaResult
	}
	QuotaResult struct {
		Code    Code
		Message string `null:"zero"`
		Entity  []EntityPart
	}
)

// DescribeUserSCRAMCredentials lists users; no names means all. AlterUserSCRAMCredentials
// changes their passwords.
type (
	DescribeUsersRequest struct {
		Users []Named `null:"zero"`
	}
	DescribeUsersResponse struct {
		ThrottleMillis int32
		Code           Code
		Message        string `null:"zero"`
		Users          []UserCredentials
	}
	UserCredentials struct {
		Name        string
		Code        Code
		Message     string `null:"zero"`
		Credentials []Credential
	}
	Credential struct {
		Mechanism  int8
		Iterations int32
	}
	AlterUsersRequest struct {
		Deletions []CredentialDeletion
		Upserts   []CredentialUpsert
	}
	CredentialDeletion struct {
		Name      string
		Mechanism int8
	}
	CredentialUpsert struct {
		Name           string
		Mechanism      int8
		Iterations     int32
		Salt           []byte
		SaltedPassword []byte
	}
	AlterUsersResponse struct {
		ThrottleMillis int32
		Results        []NamedResult
	}
)

package protocol

// SASLHandshake selects a mechanism. After version 0 the tokens travel as bare
// frames.
type (
	SASLHandshakeRequest struct {
		Mechanism string
	}
	SASLHandshakeResponse struct {
		Code       Code
		Mechanisms []string
	}
)

// SASLAuthenticate carries one token each way.
type (
	SASLAuthenticateRequest struct {
		Token []byte
	}
	SASLAuthenticateResponse struct {
		Code          Code
		Message       string `null:"zero"`
		Token         []byte
		SessionMillis int64 `v:"1+"`
	}
)

// An ACL is an access rule, or a filter whose null strings match everything. A
// filter is the whole DescribeACLs request.
type ACL struct {
	ResourceType int8
	Name         string `null:"zero"`
	PatternType  int8
	Principal    string `null:"zero"`
	Host         string `null:"zero"`
	Operation    int8
	Permission   int8
}

// ACLsRequest holds the rules of CreateACLs or the filters of DeleteACLs.
type ACLsRequest struct {
	ACLs []ACL
}

// DescribeACLs returns rules grouped by resource.
type (
	DescribeACLsResponse struct {
		ThrottleMillis int32
		Code           Code
		Message        string `null:"zero"`
		Resources      []ACLResource
	}
	ACLResource struct {
		ResourceType int8
		Name         string
		PatternType  int8
		Entries      []ACLEntry
	}
	ACLEntry struct {
		Principal  string
		Host       string
		Operation  int8
		Permission int8
	}
)

// CreateACLs returns one result per rule.
type (
	CreateACLsResponse struct {
		ThrottleMillis int32
		Results        []ACLResult
	}
	ACLResult struct {
		Code    Code
		Message string `null:"zero"`
	}
)

// DeleteACLs returns the rules that each filter removed.
type (
	DeleteACLsResponse struct {
		ThrottleMillis int32
		Results        []DeletedACLs
	}
	DeletedACLs struct {
		Code    Code
		Message string `null:"zero"`
		ACLs    []DeletedACL
	}
	DeletedACL struct {
		Code         Code
		Message      string `null:"zero"`
		ResourceType int8
		Name         string
		PatternType  int8
		Principal    string
		Host         string
		Operation    int8
		Permission   int8
	}
)

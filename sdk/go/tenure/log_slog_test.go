//go:build go1.21

package tenure

import (
	"log/slog"
	"strings"
	"testing"
)

func TestStructuredLogsHaveNoSecrets(t *testing.T) {
	data := Data{"password": "canary"}
	secret, event := KVSecret{Data: data}, KVEvent{Data: data}
	for _, value := range []any{
		data, secret, &secret, event, KVChanges{Events: []KVEvent{event}}, Result[KVSecret]{Value: secret},
		&Response{Data: data, Auth: &TokenInfo{Token: NewSecret("canary")}}, &ListResponse{KeyInfo: map[string]Data{"a": data}},
	} {
		var logged strings.Builder
		slog.New(slog.NewJSONHandler(&logged, nil)).Info("read", "value", value)
		if text := logged.String(); strings.Contains(text, "canary") || !strings.Contains(text, "password") {
			t.Errorf("%T was logged as %s", value, text)
		}
	}
}

{{/* The headless Services that the voters and the read replicas each have. Both take (list $ NAME). */}}

{{- define "tenure.service.internal" -}}
{{- $root := first . }}{{ $name := last . -}}
apiVersion: v1
kind: Service
metadata:
  {{- include "tenure.metadata" (list $root (print $name "-internal") $name) | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: {{ $name }}
  ports:
    - name: grpc
      port: 8200
      targetPort: grpc
      # Istio takes "grpc" to mean HTTP/2 without TLS.
      appProtocol: {{ ternary "grpc" "https" $root.Values.global.tlsDisable }}
    - name: peers
      port: 8201
      targetPort: peers
{{- end }}

{{/* Its name label is always the cluster's, because that becomes the job by which alerts group nodes. */}}
{{- define "tenure.service.metrics" -}}
{{- $root := first . }}{{ $name := last . -}}
apiVersion: v1
kind: Service
metadata:
  {{- include "tenure.metadata" (list $root (print $name "-metrics") (include "tenure.fullname" $root)) | nindent 2 }}
    app.kubernetes.io/component: metrics
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: {{ $name }}
  ports:
    - name: metrics
      port: 9200
      targetPort: metrics
{{- end }}

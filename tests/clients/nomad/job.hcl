job "shop" {
  type = "batch"

  group "shop" {
    task "print" {
      driver = "raw_exec"

      vault {}

      template {
        data        = "PASSWORD={{ with secret \"secret/data/shop\" }}{{ .Data.data.password }}{{ end }}"
        destination = "secrets/env"
        env         = true
      }

      config {
        command = "printenv"
        args    = ["PASSWORD"]
      }
    }
  }
}

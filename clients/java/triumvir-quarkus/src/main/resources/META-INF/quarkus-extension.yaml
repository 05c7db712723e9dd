name: Triumvir
artifact: dev.triumvir:triumvir-quarkus:${project.version}
description: ${project.description}
metadata:
  keywords: [xa, jta, transactions]
  categories: [data]
  config: [quarkus.triumvir.]
  built-with-quarkus-core: ${quarkus.version}
  extension-dependencies: [io.quarkus:quarkus-agroal]

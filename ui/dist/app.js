document.body.textContent = "Tenure";

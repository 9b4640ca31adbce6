import typescript from "typescript-eslint";

const forbid = (selector, message) => ({ selector, message });

export default [
  { ignores: ["src/gen"] },
  ...typescript.configs.recommendedTypeChecked,
  { languageOptions: { parserOptions: { projectService: true } } },
  {
    files: ["src/**/*.{ts,tsx}"],
    rules: {
      "no-console": "error",
      "no-restricted-syntax": [
        "error",
        forbid("JSXAttribute[name.name='dangerouslySetInnerHTML']", "Render data as text."),
        forbid("MemberExpression[property.name=/^(innerHTML|outerHTML|insertAdjacentHTML)$/]", "Render data as text."),
        forbid("MemberExpression[object.name='document'][property.name='cookie']", "The console uses no cookies."),
      ],
      "no-restricted-globals": [
        "error",
        { name: "localStorage", message: "Use browserStorage, and never for a token or server data." },
      ],
    },
  },
];

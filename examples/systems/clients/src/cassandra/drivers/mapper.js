// Models of the Node.js driver's object mapper, which writes all queries itself.

const assert = require("node:assert/strict");
const { mapping, types } = require("cassandra-driver");
const { client, run, runCases } = require("./driver");

const { q } = mapping;
const mappings = new mapping.UnderscoreCqlToCamelCaseMappings();
const mapper = new mapping.Mapper(client, {
  models: {
    Recipe: { tables: ["recipes", "recipes_by_cook"], mappings },
    Rating: { tables: ["ratings"], mappings },
    Account: { tables: ["accounts"], mappings },
  },
});
const recipes = mapper.forModel("Recipe");
const ratings = mapper.forModel("Rating");
const accounts = mapper.forModel("Account");

const TABLES = [
  `recipes (recipe_id uuid PRIMARY KEY, cook text, title text, added_on date, price decimal,
    tags set<text>, steps list<text>, grams map<text, float>)`,
  "recipes_by_cook (cook text, recipe_id uuid, title text, PRIMARY KEY (cook, recipe_id))",
  "ratings (recipe_id uuid PRIMARY KEY, votes counter, total_stars counter)",
  "accounts (login text PRIMARY KEY, email text)",
];

/**
 * @param {string} cook
 * @returns {Record<string, unknown>}
 */
function recipeOf(cook) {
  return {
    recipeId: types.Uuid.random(),
    cook,
    title: "bread",
    addedOn: new types.LocalDate(2024, 2, 29),
    price: types.BigDecimal.fromString("2.50"),
    tags: ["baked", "plain"],
    steps: ["knead", "bake"],
    grams: { flour: 500, salt: 7.5 },
  };
}

/** @type {Record<string, () => Promise<void>>} */
const CASES = {
  async "a model in two tables is inserted, updated and removed by logged batches"() {
    const recipe = recipeOf("ada");
    const { recipeId, cook } = recipe;
    await recipes.insert(recipe);
    assert.deepEqual(asJson(await recipes.get({ recipeId })), asJson(recipe));

    await recipes.update({ recipeId, cook, title: "rolls" });
    assert.equal((await recipes.get({ recipeId })).title, "rolls");
    assert.equal((await recipes.find({ cook })).first().title, "rolls");

    await recipes.remove({ recipeId, cook });
    assert.equal(await recipes.get({ recipeId }), null);
    assert.equal((await recipes.find({ cook })).first(), null);
  },

  async "collections gain and lose elements"() {
    const recipe = recipeOf("bob");
    const { recipeId } = recipe;
    await recipes.insert(recipe);
    await recipes.update({ recipeId, tags: q.append(["cheap"]), steps: q.append(["cool", "eat"]) });
    await recipes.update({ recipeId, tags: q.remove(["plain"]), steps: q.prepend(["buy", "mix"]) });
    await recipes.update({ recipeId, grams: q.append({ salt: 9 }), steps: q.remove(["cool"]) });

    const { tags, steps, grams } = await recipes.get({ recipeId });
    assert.deepEqual(tags, ["baked", "cheap"]);
    assert.deepEqual(steps, ["buy", "mix", "knead", "bake", "eat"]);
    assert.deepEqual(grams, { flour: 500, salt: 9 });
  },

  async "200 concurrent increments all count"() {
    const recipeId = types.Uuid.random();
    const vote = () => ratings.update({ recipeId, votes: q.incr(1), totalStars: q.incr(4) });
    await Promise.all(Array.from({ length: 200 }, vote));
    await mapper.batch([ratings.batching.update({ recipeId, totalStars: q.decr(801) })]);

    const { votes, totalStars } = await ratings.get({ recipeId });
    assert.deepEqual([votes.toNumber(), totalStars.toNumber()], [200, -1]);
  },

  async "conditions say whether they were applied, and return the current row"() {
    const first = { login: "ada", email: "first" };
    const second = { login: "ada", email: "second" };
    assert.ok((await accounts.insert(first, { ifNotExists: true })).wasApplied());
    const refused = await accounts.insert(second, { ifNotExists: true });
    assert.deepEqual([refused.wasApplied(), refused.first().email], [false, "first"]);

    for (const expected of [true, false]) {
      const result = await accounts.update(second, { when: { email: "first" } });
      assert.equal(result.wasApplied(), expected);
    }
    assert.deepEqual((await accounts.findAll()).toArray(), [second]);
    for (const expected of [true, false]) {
      assert.equal((await accounts.remove(second, { ifExists: true })).wasApplied(), expected);
    }
  },
};

/**
 * Equal dates and decimals of the driver can differ in their private fields.
 * @param {object} model
 * @returns {object}
 */
function asJson(model) {
  return JSON.parse(JSON.stringify(model));
}

/** @returns {Promise<void>} */
async function cases() {
  for (const table of TABLES) {
    await client.execute(`CREATE TABLE ${table}`);
  }
  await runCases(CASES);
}

run({ cases });
